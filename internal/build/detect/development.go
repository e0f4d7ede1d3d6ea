package detect

import (
	"encoding/json"
	"io/fs"
	"path"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// maxScripts limits how many scripts of a package.json one command is followed through.
const maxScripts = 20

var (
	// developmentServer matches a simple command that starts a server which shows drafts, source code or a debugger.
	developmentServer = lazy.Regexp(`(^|[ /])(` +
		`(next|nux[ti]|astro|vite|vitepress|vuepress|remix|react-router|svelte-kit|wrangler|fastapi|hugo|rsbuild) dev|` +
		`(vite|vue-cli-service|webpack|ng|jekyll|mkdocs|artisan|zola|parcel|ember|rspack) serve|(hugo|hexo|middleman) (s|serve|server)|` +
		`(react-scripts|react-app-rewired|craco|docusaurus|expo) start|(gatsby|strapi|gridsome) develop|webpack-dev-server|live-server|` +
		`browser-sync|manage\.py runserver\w*|flask( \S+)* run|eleventy\S*( \S+)* --(serve|watch)|(npm|yarn|pnpm|bun)( run)? (start:)?dev|` +
		`parcel \S*[./]\S*|(vite|next|parcel)( -.*)?$)( |$)`)
	separator    = lazy.Regexp(`[;&|"'()]+`)
	scriptCall   = lazy.Regexp(`\b(?:npm|yarn|pnpm|bun)(?: run|:)? ?([\w:-]+)`)
	pythonScript = lazy.Regexp(`\bpython[\d.]* (?:-u )?([\w/-]+\.py)\b`)
	debugger     = lazy.Regexp(`(?m)^[^#\n]*\.run\(.*\bdebug *= *True`)

	// manifest matches the file that describes a project, in the languages that people write servers in.
	manifest = lazy.Regexp(`\.(slnx?|(cs|fs|vb)proj|cabal|nimble|gemspec|opam)$|^(Procfile|Dockerfile|package\.json|deno\.jsonc?|go\.mod|Gemfile|` +
		`requirements\.txt|pyproject\.toml|setup\.py|composer\.json|Cargo\.toml|pom\.xml|(build|settings)\.(gradle(\.kts)?|sbt|zig)|mix\.exs|` +
		`Package\.swift|pubspec\.yaml|deps\.edn|project\.clj|stack\.yaml|CMakeLists\.txt|shard\.yml|gleam\.toml|rebar\.config|dune-project|cpanfile)$`)
	sourceFile = lazy.Regexp(`\.(cs|fs|java|kt|scala|clj|swift|dart|rs|go|hs|ml|exs?|erl|cr|nim|zig|c|cc|cpp|php|rb|py|pl|jl|R|ts)$|^server\.[cm]?js$`)
)

// DevelopmentServer returns the part of a shell command that starts a server for development, or "". It follows the project's scripts.
func DevelopmentServer(files fs.FS, command string) string {
	p := &project{files: files}
	var pkg struct{ Scripts map[string]string }
	_ = json.Unmarshal([]byte(p.read("package.json")), &pkg) // Project reports a mistake in it
	parts := separator().Split(command, -1)
	for i, followed := 0, 0; i < len(parts); i++ {
		part := strings.Join(strings.Fields(parts[i]), " ")
		script, isScript := pkg.Scripts[captured(scriptCall().FindStringSubmatch(part))]
		switch {
		case isScript && followed < maxScripts:
			parts, followed = append(parts, separator().Split(script, -1)...), followed+1
		case developmentServer().MatchString(part) && !strings.Contains(part, " build"):
			return part
		case debugger().MatchString(p.read(captured(pythonScript().FindStringSubmatch(part)))):
			return part + " (with debug=True)"
		}
	}
	return ""
}

// SourceCode returns the files that show a directory to hold source code, whether or not Project knows its kind.
func SourceCode(files fs.FS) (found []string) {
	for _, pattern := range []string{"*", "*/*", "*/*/*"} {
		names, _ := fs.Glob(files, pattern) // the patterns are valid
		for _, name := range names {
			top, _, nested := strings.Cut(name, "/")
			usual := !nested || top == "src" || top == "app" || top == "lib"
			base := path.Base(name)
			if name[0] != '.' && top != "node_modules" && (manifest().MatchString(base) || usual && sourceFile().MatchString(base)) {
				found = append(found, name)
			}
		}
	}
	return found
}
