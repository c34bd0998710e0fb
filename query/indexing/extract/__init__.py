"""Extractors that split files into quotable parts: documents, manifests and source code.

Source code is read one file at a time, and macros are not expanded. So items inside ``cfg_x! { }``, ``#[doc = "..."]``,
code in a UMD wrapper and the later branches of C#'s ``#if`` are missed. A C function's body is not recognised if both
its braces are macros. A declaration with a syntax error is skipped; an unbalanced brace hides the rest of its file.
"""
