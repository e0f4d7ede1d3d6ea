package detect

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/apps"
)

var (
	pythonVersion = lazy.Regexp(`(?m)^(?:requires-python|python|python_version)\s*=\s*["'](.*?)["']`)
	// pythonNeedsTools matches dependencies that need a compiler, git or a library, which the slim image lacks.
	pythonNeedsTools  = lazy.Regexp(`(?m)psycopg2?([^-\w\[]|$)|mysqlclient|uwsgi|git\+|git = `)
	pythonNeedsSource = lazy.Regexp(`(?m)^\s*(-[rcef]|--(requirement|constraint|editable|find-links)|\.|[\w-]+/)|file:|\.whl`)
	pythonApp         = lazy.Regexp(`(?m)^(\w+)(?:: *\w+)? *= *(?:\w+\.)?(Flask|FastAPI|Starlette)\(`)
	rubyVersion       = lazy.Regexp(`(?m)^\s*ruby[ (]+["'](.*?)["']`)
	rubyNeedsSource   = lazy.Regexp(`gemspec|path:|:path|eval_gemfile|require_relative|\.tool-versions`)
	goMain            = lazy.Regexp(`(?m)^package main\b`)
	goModule          = lazy.Regexp(`(?m)^module\s+"?(?:\S*?/)??([\w.-]+)(?:/v\d+)?"?\s*(?://.*)?$`)
	plainName         = lazy.Regexp(`^[\w./-]+$`)
)

func (p *project) python(lock string) {
	p.Kind = "Python"
	p.Ignore = append(p.Ignore, ".venv", "venv", "**/__pycache__")
	packages := strings.ToLower(p.read(lock))
	required := captured(pythonVersion().FindStringSubmatch(p.read("pyproject.toml") + "\n" + p.read("Pipfile")))
	image := "python:" + tag(cmp.Or(p.read(p.use(".python-version", "runtime.txt")), required), "3.13")
	needsSource := lock == "requirements.txt" && pythonNeedsSource().MatchString(packages)
	if !needsSource && !pythonNeedsTools().MatchString(packages) {
		image += "-slim"
	}
	p.from(image)
	p.write("ARG PIP_INDEX_URL PIP_TRUSTED_HOST PIP_DISABLE_PIP_VERSION_CHECK=1", "RUN python3 -m venv $HOME/venv",
		"ENV VIRTUAL_ENV=$HOME/venv PATH=$HOME/venv/bin:$PATH PYTHONUNBUFFERED=1")
	const cache, tool = "/home/app/.cache", "RUN python3 -m venv $HOME/tools && $HOME/tools/bin/pip install --no-cache-dir "
	switch {
	case lock == "uv.lock":
		p.write(tool+"uv", "ENV PATH=$PATH:$HOME/tools/bin UV_PROJECT_ENVIRONMENT=$HOME/venv UV_LINK_MODE=copy UV_NO_SYNC=1")
		p.install(".", cache, "uv sync --locked --no-dev")
	case lock == "poetry.lock":
		p.write(tool+"poetry", "ENV PATH=$PATH:$HOME/tools/bin PYTHONPATH=/app/src")
		p.install(".", cache, "poetry install --only main --no-root --no-interaction")
	case strings.HasPrefix(lock, "Pipfile"):
		p.write(tool+"pipenv", "ENV PATH=$PATH:$HOME/tools/bin")
		p.install(".", cache, "pipenv install --deploy")
	case lock == "pyproject.toml":
		p.install(".", cache, "pip install .")
	case needsSource:
		p.install(".", cache, "pip install -r requirements.txt")
	default:
		p.install(lock, cache, "pip install -r requirements.txt")
	}
	before := ""
	if p.first("manage.py") != "" && strings.Contains(packages, "whitenoise") {
		before = apps.BeforeStart // Django's settings need variables that the build lacks
	}
	usual := p.pythonCommand(packages)
	if strings.HasPrefix(usual, "gunicorn") && !strings.Contains(packages, "gunicorn") && p.processes["web"] == "" { // Flask's own server is for development
		pip := "pip"
		if lock == "uv.lock" {
			pip = "uv pip"
		}
		p.write("RUN " + pip + " install --no-cache-dir gunicorn")
	}
	if before != "" {
		p.write("ENV " + apps.EnvBeforeStart + `="python manage.py collectstatic --noinput"`)
	}
	p.start(before, usual, "gunicorn --bind :$PORT app:app")
}

func (p *project) pythonCommand(packages string) string {
	if wsgi := p.first("*/wsgi.py"); wsgi != "" && strings.Contains(packages, "gunicorn") {
		return "gunicorn --bind :$PORT " + hint.Word(path.Dir(wsgi)+".wsgi")
	}
	script := p.first("main.py", "app.py", "server.py", "app/main.py")
	app := pythonApp().FindStringSubmatch(p.read(script))
	object := strings.ReplaceAll(strings.TrimSuffix(script, ".py"), "/", ".") + ":" + captured(app)
	switch {
	case script == "" || app == nil && len(p.processes) > 0:
		return ""
	case app == nil:
		return "python " + script
	case app[2] != "Flask":
		return "uvicorn --host 0.0.0.0 --port $PORT " + object
	}
	return "gunicorn --bind :$PORT " + object
}

func (p *project) ruby() {
	p.Kind = "Ruby"
	p.Ignore = append(p.Ignore, ".bundle", "vendor/bundle", "log/*", "tmp/cache", "tmp/pids/*", "config/master.key", "config/credentials/*.key")
	gemfile := p.read("Gemfile")
	p.from("ruby:" + tag(cmp.Or(p.read(p.use(".ruby-version")), captured(rubyVersion().FindStringSubmatch(gemfile))), "3.4"))
	p.write("ENV GEM_HOME=$HOME/gems PATH=$HOME/gems/bin:$PATH",
		"ENV RACK_ENV=production RAILS_ENV=production RAILS_LOG_TO_STDOUT=1 RAILS_SERVE_STATIC_FILES=1 BUNDLE_WITHOUT=development:test")
	// The lock is not frozen, because one from a Mac lacks Linux. So the copy that Bundler completes must not be overwritten.
	needs := "Gemfile* .ruby-version*"
	if rubyNeedsSource().MatchString(gemfile) || p.first("vendor/cache") != "" {
		needs = "."
	}
	p.copy(needs)
	p.write("RUN bundle install")
	if needs != "." {
		p.copy("--exclude=Gemfile.lock .")
	}
	usual := ""
	switch {
	case p.first("bin/rails") != "":
		usual = "bundle exec rails server --binding 0.0.0.0 --port $PORT"
		if p.first("app/assets") != "" {
			p.write("RUN SECRET_KEY_BASE=unused bundle exec rails assets:precompile")
		}
	case p.first("config.ru") == "":
	case strings.Contains(gemfile, "puma"):
		usual = "bundle exec puma --port $PORT"
	default:
		usual = "bundle exec rackup --host 0.0.0.0 --port $PORT"
	}
	p.start("", usual, "bundle exec ruby app.rb -p $PORT")
}

func (p *project) golang() {
	p.Kind = "Go"
	var programs []string
	for _, pattern := range []string{"*.go", "cmd/*.go", "cmd/*/*.go"} {
		names, _ := fs.Glob(p.files, pattern) // the patterns are valid
		for _, name := range names {
			dir := "./" + path.Dir(name)
			if slices.Contains(programs, dir) || !plainName().MatchString(dir) {
				continue
			}
			if text := p.read(name); goMain().MatchString(text) && !strings.Contains(text, "//go:build ignore") {
				programs = append(programs, dir)
			}
		}
	}
	usual := ""
	if slices.Contains(programs, "./.") {
		programs[0] = "."
		usual = "bin/" + captured(goModule().FindStringSubmatch(p.read("go.mod")))
	} else if len(programs) == 1 {
		usual = "bin/" + path.Base(programs[0])
	}
	if len(p.processes) > 1 || len(p.processes) == 1 && p.processes["release"] == "" {
		usual = "" // the program may be a worker
	}
	p.from("golang:1 AS build")
	p.write("ARG GOPROXY GONOSUMDB", "ENV GOTOOLCHAIN=auto GOPATH=/cache/go GOCACHE=/cache/go/build")
	p.install(".", "/cache/go", "go build -trimpath -tags timetzdata -o bin/ "+cmp.Or(strings.Join(programs, " "), "./...")+"\n")
	p.from("debian:stable-slim")
	p.write("COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/", "COPY --from=build /app ./", "ENV PATH=/app/bin:$PATH")
	p.start("", usual, "bin/server")
}
