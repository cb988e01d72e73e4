package redislock

import (
	"go/ast"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
)

// api.txt lists the public API, so that each change to it is deliberate. A program that follows the previous release's
// documentation must keep working, so the changelog names each line that is changed or removed.
func TestThePublicAPIIsThatOnFile(t *testing.T) {
	text, err := os.ReadFile("api.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Split(strings.TrimSpace(string(text)), "\n")
	var declared []string
	for folder, prefix := range map[string]string{".": "", "redislocktest": "redislocktest: "} {
		_, files := parseSource(t, folder)
		for _, file := range files {
			ast.FileExports(file)
			ast.Inspect(file, func(node ast.Node) bool {
				lines := describeExport(node)
				for _, line := range lines {
					declared = append(declared, prefix+line)
				}
				return lines == nil
			})
		}
	}
	for _, line := range listed {
		if !slices.Contains(declared, line) {
			t.Errorf("removed or changed: %s", line)
		}
	}
	for _, line := range declared {
		if !slices.Contains(listed, line) {
			t.Errorf("not in api.txt: %s", line)
		}
	}
}

func describeExport(node ast.Node) (lines []string) {
	switch node := node.(type) {
	case *ast.FuncDecl:
		name := node.Name.Name
		if node.Recv != nil {
			receiver := types.ExprString(node.Recv.List[0].Type)
			if !ast.IsExported(strings.TrimPrefix(receiver, "*")) {
				return []string{}
			}
			name = "(" + receiver + ") " + name
		}
		return []string{"func " + name + strings.TrimPrefix(types.ExprString(node.Type), "func")}
	case *ast.ValueSpec:
		for _, name := range node.Names {
			lines = append(lines, "value "+name.Name)
		}
	case *ast.TypeSpec:
		prefix := "type " + node.Name.Name + " "
		structure, ok := node.Type.(*ast.StructType)
		if !ok {
			return []string{prefix + types.ExprString(node.Type)}
		}
		lines = []string{prefix + "struct"}
		for _, field := range structure.Fields.List {
			for _, name := range field.Names {
				lines = append(lines, prefix+"struct, "+name.Name+" "+types.ExprString(field.Type))
			}
		}
	}
	return lines
}
