package detect

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/rogpeppe/go-internal/txtar"
	"go.yaml.in/yaml/v3"
)

var update = flag.Bool("update", false, "write what the recipes give into their examples")

func TestRecipes(t *testing.T) {
	for recipes := slices.Clone(allRecipes().children); len(recipes) > 0; recipes = append(recipes[1:], recipes[0].children...) {
		examples, _ := filepath.Glob(recipes[0].dir + "/*.txtar")
		if len(examples) == 0 {
			t.Errorf("%s has no example", recipes[0].dir)
		}
		for _, file := range examples {
			t.Run(file, func(t *testing.T) { checkExample(t, file, recipes[0].Name) })
		}
	}
}

func checkExample(t *testing.T, file, kind string) {
	example, err := txtar.ParseFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var o Options
	if err := yaml.Unmarshal(example.Comment, &o); err != nil {
		t.Fatal(err)
	}
	clean, fromWindows, want := fstest.MapFS{}, fstest.MapFS{}, &example.Files[len(example.Files)-1]
	for _, f := range example.Files[:len(example.Files)-1] {
		clean[f.Name] = &fstest.MapFile{Data: f.Data}
		fromWindows[f.Name] = &fstest.MapFile{Data: []byte("\ufeff" + strings.ReplaceAll(string(f.Data), "\n", "\r\n"))}
	}
	r, err := Project(clean, o)
	if err == nil {
		checkSyntax(t, r.Dockerfile)
		if r.Kind != kind {
			t.Errorf("it is taken for %s", r.Kind)
		}
	}
	if *update {
		want.Data = []byte(outcome(r, err))
		if err := os.WriteFile(file, txtar.Format(example), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, got := range []string{outcome(r, err), outcome(Project(fromWindows, o))} {
		if got != string(want.Data) {
			t.Fatalf("got this, which -update would accept:\n%s", got)
		}
	}
}

// outcome leaves the configurations of web servers to the examples of the recipes that have them.
func outcome(r *Result, err error) string {
	if err != nil {
		return err.Error() + "\n"
	}
	facts := slices.Concat([]string{r.String()}, r.Notes, r.Variables, r.Secrets, r.Hosts, []string{r.Database, r.Migration})
	if len(r.Processes) > 0 {
		facts = append(facts, fmt.Sprint(r.Processes))
	}
	text := strings.TrimPrefix(r.Dockerfile, mark)
	if r.Kind != StaticSite && r.Kind != "PHP" {
		text = replaceMatches(`(<<'END' \S*(nginx|apache2|php)\S*)\n(?s:.*?)^END`, "$1 ...", text)
	}
	return "# " + strings.Join(nonEmptyLines(strings.Join(facts, "\n")), "\n# ") + "\n" + text
}
