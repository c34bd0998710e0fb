// Marks JavaScript and TypeScript with the TypeScript compiler's parser; marks.py describes the output.
const fs = require("fs"), ts = require("typescript");
for (const path of fs.readFileSync(0, "utf8").split("\n")) {
  const file = ts.createSourceFile(path, fs.readFileSync(path, "utf8"), ts.ScriptTarget.Latest, true);
  if (file.parseDiagnostics.length) continue;
  const lines = [`file ${path}`];
  const mark = (kind, node) => lines.push(`${kind} ${node.getStart()} ${node.end}`);
  const has = (node, flags) => ts.getCombinedModifierFlags(node) & flags;
  const visit = (node) => {
    const parent = node.parent;
    if (ts.isClassElement(node) && (has(node, ts.ModifierFlags.NonPublicAccessibilityModifier) || node.name?.getText()[0] === "#")) mark("private", node);
    if (parent?.body === node && !ts.isModuleDeclaration(parent)) return mark(ts.isBlock(node) ? "body" : "value", node);
    if (parent?.initializer === node && !ts.findAncestor(node, ts.isParameter)) {
      let value = node;
      while (ts.isBinaryExpression(value) && value.operatorToken.kind === ts.SyntaxKind.EqualsToken) value = value.right;
      if (!ts.isFunctionLike(value) && !ts.isClassLike(value)) mark("value", value);
    }
    const exported = ts.isFunctionDeclaration(node) ? node : ts.isMethodDeclaration(node) && !has(node, ts.ModifierFlags.NonPublicAccessibilityModifier) && parent;
    if (exported && has(exported, ts.ModifierFlags.Export) && /^[a-z]/i.test(node.name?.getText() ?? "")) mark("public", node.name);
    ts.forEachChild(node, (child) => void visit(child));
  };
  visit(file);
  console.log(lines.join("\n"));
}
