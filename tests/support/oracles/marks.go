// Marks Go with go/parser; marks.py describes the output.
package main

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"strings"
)

func main() {
	for paths := bufio.NewScanner(os.Stdin); paths.Scan(); {
		file, err := parser.ParseFile(token.NewFileSet(), paths.Text(), nil, 0)
		if err != nil {
			continue
		}
		fmt.Println("file", paths.Text())
		mark := func(kind string, node ast.Node) { fmt.Println(kind, node.Pos()-1, node.End()-1) }
		ast.Inspect(file, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.BlockStmt:
				mark("body", n)
				return false
			case *ast.FuncDecl:
				if n.Name.IsExported() && (n.Recv.NumFields() == 0 || ast.IsExported(strings.Trim(types.ExprString(n.Recv.List[0].Type), "(*"))) {
					mark("public", n.Name)
				} else {
					mark("private", n)
				}
			case *ast.TypeSpec:
				if !n.Name.IsExported() {
					mark("private", n)
				}
			case *ast.ValueSpec:
				for _, value := range n.Values {
					mark("value", value)
				}
			case *ast.StructType:
				for _, field := range n.Fields.List {
					for _, name := range field.Names {
						if !name.IsExported() {
							mark("private", name)
						}
					}
				}
			}
			return true
		})
	}
}
