package detect

import (
	"cmp"
	"embed"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"text/template"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
)

//go:embed recipes/*.yaml recipes/*/recipe.yaml recipes/*/Dockerfile.tmpl recipes/*/*/recipe.yaml
var recipeFiles embed.FS

const dockerfilePart = "Dockerfile"

// recipe is a language, a framework of one, or what all languages share. It inherits the parts that it does not have.
type recipe struct {
	Name string
	// Order decides among the children of one recipe. The lowest is tried first.
	Order   int
	Version *versionRules
	Parts   map[string]string `yaml:",inline"`

	dir       string
	parent    *recipe
	children  []*recipe
	templates *template.Template
}

var functions = template.FuncMap{
	"word": hint.Word, "shell": runArgument, "dir": path.Dir, "base": path.Base, "lower": strings.ToLower, "fields": strings.Fields,
	"lines": nonEmptyLines, "match": firstMatch, "matches": allMatches, "replace": replaceMatches,
}

var allRecipes = sync.OnceValue(func() *recipe { return loadRecipe("recipes", nil) })

// loadRecipe panics at a mistake, which any test of this package would show.
func loadRecipe(dir string, parent *recipe) *recipe {
	r := &recipe{dir: dir, parent: parent, templates: template.New(dir).Funcs(functions)}
	text, err := recipeFiles.ReadFile(dir + "/recipe.yaml")
	if err == nil {
		err = yaml.Unmarshal(text, r)
	}
	if err != nil {
		panic(dir + ": " + err.Error())
	}
	if text, err := recipeFiles.ReadFile(dir + "/Dockerfile.tmpl"); err == nil {
		r.Parts[dockerfilePart] = string(text)
	}
	for name, text := range r.Parts {
		template.Must(r.templates.New(name).Parse(text))
	}
	children, _ := fs.Glob(recipeFiles, dir+"/*/recipe.yaml") // the pattern is valid
	r.children = seq.Map(children, func(file string) *recipe { return loadRecipe(path.Dir(file), r) })
	slices.SortStableFunc(r.children, func(a, b *recipe) int { return cmp.Compare(a.Order, b.Order) })
	return r
}

// chooseRecipe takes the first language that fits, and the first of its frameworks. A project can have the files of several
// languages, so those go first that its start command or its platform's file names.
func (p *project) chooseRecipe() bool {
	languages, read := allRecipes().children, p.Evidence
	named := seq.Select(languages, func(r *recipe) bool {
		programs := r.Parts["programs"]
		return path.Base(r.dir) == p.Platform.Runtime || programs != "" && firstMatch(`^(`+programs+`) `, p.Web()) != ""
	})
	p.Evidence = nil
	found := p.choose(slices.Concat(named, languages))
	if found {
		p.choose(p.recipe.children)
		p.Kind = p.recipe.Name
	}
	p.Evidence = append(p.Evidence, read...)
	return found
}

func (p *project) choose(candidates []*recipe) bool {
	before, evidence := p.recipe, p.Evidence
	for _, p.recipe = range candidates {
		if p.Part("when") != "" {
			return true
		}
		p.Evidence = evidence
	}
	p.recipe = before
	return false
}

// Part returns a part of the recipe without its empty lines. It is empty if there is none, or if it is a condition that is false.
func (p *project) Part(name string) string { return p.render(p.recipe, name) }

// Inherited is Part for the recipe above the one whose template calls it.
func (p *project) Inherited(name string) string { return p.render(p.rendering.parent, name) }

// Borrow is Part for another language, such as the one that builds an app's assets.
func (p *project) Borrow(language, name string) string {
	defer func(own *recipe) { p.recipe = own }(p.recipe)
	p.recipe = seq.Find(slices.Values(allRecipes().children), func(r *recipe) bool { return path.Base(r.dir) == language })
	return p.Part(name)
}

func (p *project) render(r *recipe, name string) string {
	for r != nil && r.templates.Lookup(name) == nil {
		r = r.parent
	}
	if r == nil {
		return ""
	}
	defer func(outer *recipe) { p.rendering = outer }(p.rendering)
	p.rendering = r
	var out strings.Builder
	if err := r.templates.ExecuteTemplate(&out, name, p); err != nil {
		p.fail("%s: %w", r.dir, err)
	}
	if text := strings.TrimSpace(strings.Join(nonEmptyLines(out.String()), "\n")); text != "false" {
		return text
	}
	return ""
}

func (p *project) list(name string) []string {
	return seq.Map(nonEmptyLines(p.Part(name)), strings.TrimSpace)
}

func nonEmptyLines(text string) []string {
	return seq.Select(strings.Split(text, "\n"), func(line string) bool { return strings.TrimSpace(line) != "" })
}
