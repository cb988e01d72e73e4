package redislock

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Each source file's name begins with its layer. A layer may use only its own names and those of earlier layers in this
// list.
var layers = []string{"protocol", "adapter", "transport", "lease", "acquire", "api"}

func layerOf(file string) int {
	name, _, _ := strings.Cut(strings.TrimSuffix(file, ".go"), "_")
	return slices.Index(layers, name)
}

// parseSource parses the Go files in a folder, except for the tests.
func parseSource(t *testing.T, folder string) (*token.FileSet, []*ast.File) {
	names, _ := filepath.Glob(filepath.Join(folder, "*.go"))
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	if len(files) == 0 {
		t.Fatal("no source files")
	}
	return positions, files
}

func TestEachLayerUsesOnlyThoseBelow(t *testing.T) {
	positions, files := parseSource(t, ".")
	for _, file := range files {
		if name := positions.File(file.Pos()).Name(); layerOf(name) < 0 {
			t.Errorf("%s must begin with one of %v", name, layers)
		}
	}
	// Type-check without an importer, and ignore the errors that this causes. The package's own names still resolve.
	info := types.Info{Uses: map[*ast.Ident]types.Object{}}
	(&types.Config{Error: func(error) {}}).Check("redislock", positions, files, &info)
	for use, object := range info.Uses {
		from, to := positions.Position(use.Pos()), positions.Position(object.Pos())
		if layerOf(to.Filename) > layerOf(from.Filename) {
			t.Errorf("%v uses %s of %s", from, use.Name, to.Filename)
		}
	}
}

func TestOnlyAdaptersKnowGoRedis(t *testing.T) {
	// These go-redis names may be used outside the adapter layer, because they are the API's parameters, results and
	// errors.
	allowed := map[string][]string{
		"api":      {"UniversalClient", "Options", "Cmd", "NewCmdResult"},
		"protocol": {"Error", "Nil", "ErrClosed"},
	}
	positions, files := parseSource(t, ".")
	for _, file := range files {
		layer := layers[max(layerOf(positions.File(file.Pos()).Name()), 0)]
		ast.Inspect(file, func(node ast.Node) bool {
			name, ok := node.(*ast.SelectorExpr)
			if ok && layer != "adapter" && types.ExprString(name.X) == "redis" && !slices.Contains(allowed[layer], name.Sel.Name) {
				t.Errorf("%v uses redis.%s", positions.Position(name.Pos()), name.Sel.Name)
			}
			return true
		})
	}
}
