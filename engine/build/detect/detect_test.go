package detect

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/dockerfile"
)

func filesOf(list string) fstest.MapFS {
	dir := fstest.MapFS{}
	for file := range strings.SplitSeq(list, "|") {
		name, text, _ := strings.Cut(file, "=")
		dir[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return dir
}

func checkSyntax(t *testing.T, text string) {
	t.Helper()
	empty := func(string) (*v1.ConfigFile, error) { return new(v1.ConfigFile), nil }
	if plan, err := dockerfile.New([]byte(text), dockerfile.Options{Image: empty}); err != nil || len(plan.Warnings) > 0 {
		t.Errorf("the plan is %+v (%v) for\n%s", plan, err, text)
	}
}

func TestProjects(t *testing.T) {
	// The files are NAME=TEXT, and a bar separates them, as it does the wanted parts of the result.
	for files, want := range map[string]string{
		"public/index.html":                                                    "Static site|public /site",
		"index.html|package.json={}":                                           "Static site",
		"index.html|Procfile=web: python a.py":                                 "there is no Dockerfile",
		"composer.json|package.json={}":                                        "this is a PHP project",
		"package.json={":                                                       "package.json:1: unexpected end",
		"package.json={}":                                                      "add a Procfile",
		"package.json={}|server.js|package-lock.json|.nvmrc=v20":               "node:20-slim|package-lock.json ./|npm ci|exec node server.js|PORT=8080",
		`package.json={"scripts":{"start":"x","prepare":"y"}}|yarn.lock`:       " . ./\nRUN yarn run prepare|exec x",
		`package.json={"scripts":{"start":"vite","build":"x"}}|pnpm-lock.yaml`: "pnpm run build|FROM nginx",
		"package.json={}|requirements.txt|Procfile=web: node a":                "Node (package.json, Procfile)",
		"requirements.txt=Gunicorn\npsycopg2==2|shop/wsgi.py|package.json":     "python:3.13 |shop.wsgi|package.json is not used",
		`package.json={"main":"a b;c.js"}|a b;c.js`:                            "node 'a b;c.js'",
		"requirements.txt=flask|app.py=app = Flask(__name__)":                  "pip install gunicorn|exec gunicorn",
		`package.json={"scripts":{"start":"gulp watch"}}|index.html`:           "Static site",
		"uv.lock|app/main.py=api = FastAPI()":                                  "uv sync|uv pip install uvicorn|app.main:api",
		"requirements.txt|Procfile=\ufeff# x\r\nweb:a && b \"c\" \r\n":         `"-c","a && exec b \"c\""]`,
		"requirements.txt|main.py|Procfile=worker: w":                          " . ./\nCMD|exec w",
		"requirements.txt|Procfile=web: a\nweb: b":                             "Procfile:2: web is there twice",
		"requirements.txt|Procfile=python a.py":                                "Procfile:1: write a name",
		"requirements.txt|Procfile.txt":                                        "rename it",
		"go.mod=module example.test/a/shop/v2|main.go=package main":            "-o bin/ .\n|exec bin/shop\"",
		"go.mod|a.go=package a|cmd/web/main.go=package main":                   "-o bin/ ./cmd/web\n|exec bin/web",
		"Gemfile=ruby '3.3.1'|bin/rails|app/assets/a":                          "ruby:3.3.1|assets:precompile|rails server",

		"Gemfile=gem 'jekyll'|Gemfile.lock=    jekyll (4.3.4)": "Ruby 3.3 for its older",
		"Gemfile=gem 'jekyll'|Gemfile.lock=    jekyll (4.4.1)": "Ruby 3.4 by default",
		"Gemfile=gem 'jekyll', '~> 3.9'":                       "Ruby 3.3 for its older",

		"go.mod|cmd/admin/a.go=package main|cmd/web/a.go=package main": "as in -start 'bin/admin' or -start 'bin/web', or add",

		`composer.json={"require":{"ext-gd":"*"}}|index.php|.php-version=7.2`: " libfreetype6-dev |--with-webp-dir --with-freetype-dir ",
		`composer.json={"require":{"ext-gd":"*"}}|index.php|.php-version=8.1`: " libfreetype-dev |--with-webp --with-freetype ",

		"build.gradle=mainClass org.mariadb.jdbc:mariadb-java-client": "s,^mysql:,mariadb:,",

		`package.json={"scripts":{"start":"npx @11ty/eleventy --serve --quiet","build":"x"}}`: "FROM nginx",

		`package.json={"scripts":{"start":"bun a.ts"}}|pnpm-lock.yaml`:  "allow_all_builds=true|npm install -g bun|pnpm install",
		`package.json={"engines":{"pnpm":"^9.1"}}|server.js`:            "pnpm@9\n|pnpm install",
		`package.json={"dependencies":{"a":"file:../a"}}|server.js`:     " . ./\nRUN --mount",
		`package.json={"scripts":{"heroku-prebuild":"x"}}|server.js`:    " . ./\nRUN npm run heroku-prebuild\nRUN --mount",
		"requirements.txt=python-fasthtml|main.py=app, rt = fast_app()": "uvicorn|main:app",
		"hugo.toml|netlify.toml=HUGO_VERSION = '0.98'":                  "/v0.98.0/hugo_extended_0.98.0_Linux-64bit.tar.gz",
		"hugo.toml|netlify.toml=HUGO_VERSION = '0.140.2'":               "hugo:v0.140.2 AS",
	} {
		r, err := Project(filesOf(files), Options{})
		got := fmt.Sprint(err)
		if err == nil {
			got = r.String() + r.Dockerfile
			checkSyntax(t, r.Dockerfile)
		}
		for part := range strings.SplitSeq(want, "|") {
			if !strings.Contains(got, part) {
				t.Errorf("%q: no %q in\n%s", files, part, got)
			}
		}
	}
}

func TestVersions(t *testing.T) {
	for files, want := range map[string]string{
		".nvmrc=lts/iron\r\n": "Node 20 from .nvmrc", ".nvmrc=\ufeff# 18 is too old\nv22.1.0": "Node 22.1.0",

		".tool-versions=ruby 3.1\nnodejs 20.3.1":       "Node 20.3.1",
		`package.json={"engines":{"node":">=18 <25"}}`: "Node 24 from", `package.json={"engines":{"node":"<23"}}`: "Node 22",
		`package.json={"engines":{"node":"~20.11.0"}}`: "Node 20.11 ", `package.json={"engines":{"node":"21.x"}}`: "Node 21 ",
		"requirements.txt|.python-version=shop2": `Python 3.13 by default[Warning: "shop2"`, "requirements.txt|runtime.txt=python-3.11.4": "Python 3.11.4",
		"pyproject.toml=[tool.mypy]\npython_version='3.8'\n[project]\nrequires-python='>=3.9,<4.0'": "Python 3.13 from",

		"pyproject.toml=project.requires-python='<3.12'": "Python 3.11", "pyproject.toml=project.requires-python='~=3.10.2'": "Python 3.10 ",
		"pyproject.toml=project.requires-python='~=3.10'": "Python 3.13", "pyproject.toml=project.requires-python='==3.12.*'": "Python 3.12",
		"pyproject.toml=project.requires-python='>3.13'": "Python 3.13", "pyproject.toml=\n[project": "line 2",
		"Gemfile=ruby '~> 3.2.0'": "Ruby 3.2 ", "Gemfile=ruby '>= 3.1', '< 3.4'": "Ruby 3.3", "Gemfile|.ruby-version=ruby-3.3.1": "Ruby 3.3.1",
		`composer.json={"require":{"php":"~8.1"}}`: "PHP 8.4", `composer.json={"require":{"php":"~8.1.0"}}`: "PHP 8.1",
		"pom.xml=<java.version>1.8</java.version>": "Java 8", "build.gradle.kts=jvmToolchain(17)": "Java 17",

		`mix.exs=elixir: "~> 1.17"`: "Elixir 1.19", `mix.exs=elixir: "~> 1.20"`: "Elixir 1.20",
	} {
		r, err := Project(filesOf("package.json={}|Procfile=web: ./serve|"+files), Options{})
		got := fmt.Sprint(err)
		if err == nil {
			got = r.String() + fmt.Sprint(r.Notes)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q gives %s, want %s", files, got, want)
		}
	}
}

func TestDevelopmentServers(t *testing.T) {
	dir := fstest.MapFS{
		"package.json": {Data: []byte(`{"scripts":{"start":"npm run site","site":"NODE_ENV=x next dev -p 80","dev":"node a.js","loop":"npm run loop",
"both":"if-env NODE_ENV=production && node a.js || vite"}}`)},
		"debug.py": {Data: []byte("app.run(port=int(os.getenv('PORT')),\n debug=True)")},
	}
	for want, commands := range map[bool]string{
		true: "npm start,vite,vite --host,python manage.py migrate && python manage.py runserver 0:80,flask --app a run,python manage.py run -h 0.0.0.0," +
			"hugo server -D," +
			"bundle exec jekyll serve,php artisan serve,sh -c 'ng serve',python debug.py," +
			"parcel index.html,gulp watch,npx serve .,http-server -p 80,./node_modules/.bin/astro dev",
		false: "npm run both,npm run dev," +
			"npm run loop,next start,vite build,vite preview,parcel build a.html,hugo," +
			"gunicorn app:app,python a.py,node dev.js,serve -s dist,./app serve,flask db upgrade",
	} {
		for command := range strings.SplitSeq(commands, ",") {
			if got := DevelopmentServer(dir, command); got != "" != want {
				t.Errorf("%s: got %q", command, got)
			}
		}
	}
}

func TestSQLiteInAPackage(t *testing.T) {
	r, err := Project(fstest.MapFS{
		"requirements.txt": {Data: []byte("flask")},
		"blog/app.py":      {Data: []byte("app = Flask(__name__)\nurl = os.getenv('DATABASE_URL', 'sqlite:///blog.db')")},
	}, Options{})
	if err != nil || !r.UsesSQLite || r.OnlySQLite {
		t.Errorf("got %v, %v, want SQLite unless it gets a database", r, err)
	}
}

func TestSQLiteInAnAppFactory(t *testing.T) {
	r, err := Project(fstest.MapFS{
		"requirements.txt":  {Data: []byte("flask")},
		"app.py":            {Data: []byte("from notes import create_app\napp = create_app()")},
		"notes/__init__.py": {Data: []byte("def create_app():\n  app = Flask(__name__)\n  app.config['URI'] = 'sqlite:///notes.db'")},
	}, Options{})
	if err != nil || !r.OnlySQLite {
		t.Errorf("got %v, %v, want only SQLite", r, err)
	}
}
