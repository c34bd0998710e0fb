//! Marks Rust with syn; marks.py describes the output.
use syn::{spanned::Spanned, visit::*, *};

struct Marks;

thread_local!(static LINE_STARTS: std::cell::RefCell<Vec<usize>> = Default::default());

fn mark(kind: &str, node: &impl Spanned) {
    let offset = |at: proc_macro2::LineColumn| LINE_STARTS.with_borrow(|starts| starts[at.line - 1] + at.column);
    println!("{kind} {} {}", offset(node.span().start()), offset(node.span().end()));
}

fn mark_by(visibility: &Visibility, node: &impl Spanned) {
    mark(if matches!(visibility, Visibility::Public(_)) { "public" } else { "private" }, node);
}

impl Visit<'_> for Marks {
    fn visit_block(&mut self, node: &Block) { mark("body", node) }
    fn visit_macro(&mut self, node: &Macro) { mark("value", &node.tokens) }
    fn visit_item_const(&mut self, node: &ItemConst) { mark("value", &node.expr) }
    fn visit_item_static(&mut self, node: &ItemStatic) { mark("value", &node.expr) }
    fn visit_impl_item_const(&mut self, node: &ImplItemConst) { mark("value", &node.expr) }
    fn visit_variant(&mut self, node: &Variant) { node.discriminant.iter().for_each(|(_, value)| mark("value", value)) }
    fn visit_item_struct(&mut self, node: &ItemStruct) { node.fields.iter().for_each(|field| mark_by(&field.vis, field)) }
    fn visit_item_fn(&mut self, node: &ItemFn) {
        mark_by(&node.vis, &node.sig);
        visit_item_fn(self, node)
    }
    fn visit_item_impl(&mut self, node: &ItemImpl) {
        for item in &node.items {
            if let (ImplItem::Method(method), None) = (item, &node.trait_) { mark_by(&method.vis, &method.sig) }
        }
        visit_item_impl(self, node)
    }
}

fn main() {
    for path in std::io::stdin().lines().map(|line| line.unwrap()) {
        let text = std::fs::read_to_string(&path).unwrap();
        LINE_STARTS.set([0].into_iter().chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect());
        if let Ok(file) = parse_str::<File>(&text) {
            println!("file {path}");
            Marks.visit_file(&file);
        }
    }
}
