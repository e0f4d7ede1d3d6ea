package detect

import (
	"encoding/json"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// maxScripts limits how many scripts of a package.json one command is followed through.
const maxScripts = 20

var (
	// developmentServer matches a simple command that starts a server which shows drafts, source code or a debugger.
	developmentServer = lazy.Regexp(`(^|[ /])(` +
		`(next|nux[ti]|astro|vite|vitepress|vuepress|remix|react-router|svelte-kit|wrangler|fastapi|hugo|rsbuild|quasar|umi|netlify) dev|` +
		`(vite|vue-cli-service|webpack|ng|jekyll|mkdocs|artisan|zola|parcel|ember|rspack) serve|(hugo|hexo|middleman) (s|serve|server)|` +
		`(react-scripts|react-app-rewired|craco|docusaurus|expo) start|(gatsby|strapi|gridsome) develop|webpack-dev-server|live-server|` +
		`browser-sync|(gulp|grunt) (watch|serve|dev)|node \S*dev-?server\S*|` +
		`storybook dev|lite-server|docsify serve|node --inspect\S*|rails (s|server)( \S+)* -e development|django-admin runserver|` +
		`manage\.py runserver\w*|flask( \S+)* run|eleventy\S*( \S+)* --(serve|watch)|(npm|yarn|pnpm|bun)( run)? (start:)?dev|` +
		`manage\.py run( \S+)* (-h|--host\S*)|parcel \S*[./]\S*|(vite|next|parcel)( -.*)?$)( |$)|` +
		`^(npx )?(serve|http-server)( -\S+( \d+)?)*( \./?)?( -\S+( \d+)?)*$`) // these two, if they serve the whole directory
	// conditional matches a command that chooses by NODE_ENV, and so has a branch for production.
	conditional  = lazy.Regexp(`if-env|per-env|\$\{?NODE_ENV`)
	separator    = lazy.Regexp(`[;&|"'()]+`)
	scriptCall   = lazy.Regexp(`\b(?:npm|yarn|pnpm|bun)(?: run|:)? ?([\w:-]+)`)
	pythonScript = lazy.Regexp(`\bpython[\d.]* (?:-u )?([\w/-]+\.py)\b`)
	debugger     = lazy.Regexp(`(?m)^[^#\n]*(\.run(_server)?\(([^()]|\(([^()]|\([^()]*\))*\))*\bdebug *= *True|\bapp\.debug *= *True)`)

	// manifest matches the file that describes a project, in the languages that people write servers in.
	manifest = lazy.Regexp(`\.(slnx?|(cs|fs|vb)proj|cabal|nimble|gemspec|opam)$|^(Procfile|package\.json|deno\.jsonc?|go\.mod|Gemfile|` +
		`requirements\.txt|pyproject\.toml|setup\.py|composer\.json|Cargo\.toml|pom\.xml|(build|settings)\.(gradle(\.kts)?|sbt|zig)|mix\.exs|` +
		`Package\.swift|pubspec\.yaml|deps\.edn|project\.clj|stack\.yaml|CMakeLists\.txt|shard\.yml|gleam\.toml|rebar\.config|dune-project|cpanfile)$`)
	// entryFile tells a program from a lone script for chores.
	entryFile  = lazy.Regexp(`(?i)^(main|app|server|index|program|manage|wsgi)\.|\.php$`)
	sourceFile = lazy.Regexp(`\.(cs|fs|java|kt|scala|clj|swift|dart|rs|go|hs|ml|exs?|erl|cr|nim|zig|c|cc|cpp|php|rb|py|pl|jl|R|ts)$|^server\.[cm]?js$`)
)

// DevelopmentServer returns the part of a shell command that starts a server for development, or "". It follows the project's scripts.
func DevelopmentServer(files fs.FS, command string) string {
	p := newProject(files, Options{})
	var pkg struct{ Scripts map[string]string }
	_ = json.Unmarshal([]byte(p.Read("package.json")), &pkg) // Project reports a mistake in it
	if conditional().MatchString(command) {
		return ""
	}
	parts := separator().Split(command, -1)
	for i, followed := 0, 0; i < len(parts); i++ {
		part := strings.Join(strings.Fields(parts[i]), " ")
		script, isScript := pkg.Scripts[captured(scriptCall().FindStringSubmatch(part))]
		switch {
		case isScript && conditional().MatchString(script):
		case isScript && followed < maxScripts:
			parts, followed = append(parts, separator().Split(script, -1)...), followed+1
		case developmentServer().MatchString(part) && !strings.Contains(part, " build"):
			return part
		case debugger().MatchString(p.Read(captured(pythonScript().FindStringSubmatch(part)))):
			return part + " (with debug=True)"
		}
	}
	return ""
}

// Manifests returns those files of SourceCode that describe a project.
func Manifests(files fs.FS) []string {
	return slices.DeleteFunc(SourceCode(files), func(name string) bool { return !manifest().MatchString(path.Base(name)) })
}

// SourceCode returns the files that show a directory to hold source code, whether or not Project knows its kind.
func SourceCode(files fs.FS) (found []string) {
	for _, pattern := range []string{"*", "*/*", "*/*/*", "*/*/*/*"} {
		names, _ := fs.Glob(files, pattern) // the patterns are valid
		for _, name := range names {
			top, _, nested := strings.Cut(name, "/")
			usual := !nested && entryFile().MatchString(name) || nested && slices.Contains([]string{"src", "app", "lib", "public"}, top)
			base := path.Base(name)
			beside := slices.Contains([]string{"node_modules", "docs", "doc", "test", "tests", "examples", "scripts", "tools"}, top)
			if name[0] != '.' && !beside && (manifest().MatchString(base) || usual && sourceFile().MatchString(base)) {
				found = append(found, name)
			}
		}
	}
	return found
}
