"""Status, health and published fields of each session, computed from all evidence without I/O.

A call that no hook has reported makes its session ``unguarded``. A denied call counts as run if a hook reports its end
or the transcript has its result. It counts as obeyed only if the transcript has an error that quotes the denial.
"""
