import com.sun.source.tree.*;
import com.sun.source.util.*;
import javax.lang.model.element.Modifier;
import javax.tools.ToolProvider;

/** Marks Java with javac's parser; marks.py describes the output. */
class Marks {
  public static void main(String[] arguments) throws Exception {
    var compiler = ToolProvider.getSystemJavaCompiler();
    var files = compiler.getStandardFileManager(null, null, null).getJavaFileObjects(new String(System.in.readAllBytes()).split("\n"));
    var task = (JavacTask) compiler.getTask(null, null, null, null, null, files);
    var positions = Trees.instance(task).getSourcePositions();
    for (var unit : task.parse()) {
      System.out.println("file " + unit.getSourceFile().getName());
      new TreeScanner<Void, Boolean>() {
        java.util.Set<Tree> components = new java.util.HashSet<>();

        void mark(String kind, Tree tree) {
          System.out.println(kind + " " + positions.getStartPosition(unit, tree) + " " + positions.getEndPosition(unit, tree));
        }

        public Void scan(Tree tree, Boolean open) {
          if (tree instanceof BlockTree) {
            mark("body", tree);
            return null;
          }
          var modifiers = tree instanceof ClassTree c ? c.getModifiers() : tree instanceof MethodTree m ? m.getModifiers() : tree instanceof VariableTree v ? v.getModifiers() : null;
          if (modifiers == null) return super.scan(tree, open);
          if (tree.getKind() == Tree.Kind.RECORD)
            for (var member : ((ClassTree) tree).getMembers())
              if (member instanceof VariableTree v && !v.getModifiers().getFlags().contains(Modifier.STATIC)) components.add(member);
          // javac makes private fields of the components of a record, and gives every enum constant an initialiser.
          if (modifiers.getFlags().contains(Modifier.PRIVATE) && !(tree instanceof VariableTree && components.contains(tree))) mark("private", tree);
          if (tree instanceof VariableTree v && v.getInitializer() != null) {
            if (positions.getEndPosition(unit, v.getType()) > 0) mark("value", v.getInitializer());
            else if (v.getInitializer() instanceof NewClassTree made) made.getArguments().forEach(value -> mark("value", value));
          }
          open &= modifiers.getFlags().contains(Modifier.PUBLIC);
          if (open && tree instanceof MethodTree && !modifiers.toString().contains("@Override")) mark("public", modifiers);
          return super.scan(tree, open);
        }
      }.scan(unit, true);
    }
  }
}
