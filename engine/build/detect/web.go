package detect

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
)

const nginxConfig = `COPY <<'END' /etc/nginx/site.conf
daemon off;
pid /tmp/nginx.pid;
events {}
http {
  include /etc/nginx/mime.types;
  types { text/javascript mjs; }
  default_type application/octet-stream;
  access_log off;
  client_body_temp_path /tmp/client_body;
  proxy_temp_path /tmp/proxy;
  fastcgi_temp_path /tmp/fastcgi;
  uwsgi_temp_path /tmp/uwsgi;
  scgi_temp_path /tmp/scgi;
  absolute_redirect off;
  server {
    listen PORT;
    root /site;
    add_header Cache-Control no-cache;
    location ~ /\.(?!well-known/) { return 404; }
    location / { try_files $uri $uri.html $uri/ %s; }
  }
}
END`

var (
	// rendersOnServer matches the frameworks whose build is no static site.
	rendersOnServer = lazy.Regexp(`\b(next|nux[ti]|remix|react-router|strapi)\b`)
	// nodeNeedsTools matches dependencies that need a compiler, git or OpenSSL, which the slim image lacks.
	nodeNeedsTools = lazy.Regexp(`node-gyp["@:]|node-addon-api|prebuild-install|prisma|git\+(ssh|https)://.*#`)
	// nodeNeedsSource matches a package.json whose installation reads other files of the project.
	nodeNeedsSource = lazy.Regexp(`"(workspaces|(pre|post)?install|prepare|patchedDependencies|prisma)"\s*:|"(file|link):`)
)

// site serves the directory that has an index.html, and reports whether there is one.
func (p *project) site() bool {
	if len(p.processes) > 0 {
		return false // its source must not be published in place of running it
	}
	index := p.use("index.html", "public/index.html", "dist/index.html", "_site/index.html")
	if index != "" {
		p.Kind, p.Site = StaticSite, &source.Site{Entry: index, Served: []string{path.Dir(index)}}
		p.serve(path.Dir(index), "=404")
	}
	return index != ""
}

// SiteOf returns the site that a Dockerfile serves if that began as the output of this package, or else nil.
func SiteOf(files fs.FS, dockerfile []byte) *source.Site {
	if first, _, _ := strings.Cut(nginxConfig, "\n"); bytes.Contains(dockerfile, []byte(first)) {
		if r, err := Project(files); err == nil {
			return r.Site
		}
	}
	return nil
}

func (p *project) serve(from, fallback string) {
	p.from("nginx:stable-alpine")
	p.write(fmt.Sprintf(nginxConfig, fallback), "COPY --chmod=755 "+from+" /site")
	p.start("sed s/PORT/$PORT/ /etc/nginx/site.conf >/tmp/nginx.conf && ", "nginx -e stderr -c /tmp/nginx.conf", "")
}

func (p *project) node() {
	p.Kind = "Node"
	text := p.read("package.json")
	var pkg struct {
		Main, PackageManager string
		Engines              struct{ Node string }
		Scripts              struct{ Build, Start string }
	}
	if err := json.Unmarshal([]byte(text), &pkg); err != nil {
		p.fail("package.json: %w", err)
	}
	scripts := pkg.Scripts
	hasPage := p.first("index.html", "dist/index.html") != ""
	reloads := hasPage && strings.Contains(text, `"browser-sync"`) && !strings.Contains(text, `"express"`) // often from a script of its own
	if reloads || (hasPage || scripts.Build != "" && !rendersOnServer().MatchString(scripts.Start)) && DevelopmentServer(p.files, scripts.Start) != "" {
		scripts.Start = ""
	}
	usual := ""
	if scripts.Start != "" {
		usual = "npm start"
	} else if main := p.first("server.js", path.Clean(cmp.Or(pkg.Main, "index.js")), "app.js"); main == "server.js" ||
		main != "" && p.first("index.html") == "" {
		usual = "node " + hint.Word(main)
	}
	static := usual == "" && len(p.processes) == 0
	if static && scripts.Build == "" && p.site() {
		return
	}
	lock := p.use("pnpm-lock.yaml", "yarn.lock", "package-lock.json", "npm-shrinkwrap.json", "bun.lock", "bun.lockb")
	image := "node:" + tag(cmp.Or(p.read(p.use(".nvmrc", ".node-version")), pkg.Engines.Node), "24")
	if !nodeNeedsTools().MatchString(text + p.read(lock)) {
		image += "-slim"
	}
	p.from(image + " AS build")
	p.write("ARG NPM_CONFIG_REGISTRY", "ENV NPM_CONFIG_PREFIX=$HOME PATH=$HOME/bin:$PATH")
	needs := strings.TrimSpace("package.json .npmrc* " + lock)
	if nodeNeedsSource().MatchString(text) || p.first("pnpm-workspace.yaml", ".yarnrc*", "bunfig.toml") != "" {
		needs = "."
	}
	manager := p.nodeModules(lock, pkg.PackageManager, needs)
	p.write("ENV NODE_ENV=production HOST=0.0.0.0 PATH=/app/node_modules/.bin:$PATH")
	if scripts.Build != "" {
		p.write("RUN " + manager + " run build")
	}
	if static && scripts.Build != "" {
		p.write(`RUN for d in dist dist/*/browser build out _site public; do [ ! -f $d/index.html ] || exec mv $d $HOME/site; done; \`,
			`    echo "the build made no index.html: if this is a server, add a start script to package.json" >&2; exit 1`, "")
		p.Site = &source.Site{Entry: "package.json", Served: []string{"public", "static"}}
		p.serve("--from=build $HOME/site", "/index.html")
		return
	}
	p.start("", strings.Replace(usual, "npm start", manager+" start", 1), "node server.js")
}

// nodeModules installs the package manager of a lock file and then the dependencies, and returns the manager's name.
func (p *project) nodeModules(lock, pinned, needs string) string {
	switch lock {
	case "pnpm-lock.yaml":
		usual := "10"
		if strings.HasPrefix(p.read(lock), "lockfileVersion: '6") {
			usual = "8"
		}
		p.write("RUN npm install -g pnpm@" + tag(pinned, usual))
		p.install(needs, "/cache/pnpm", "pnpm install --frozen-lockfile --store-dir /cache/pnpm")
		return "pnpm"
	case "yarn.lock":
		if !strings.HasPrefix(tag(pinned, "1."), "1.") {
			p.write("RUN npm install -g --force corepack && corepack enable && mkdir -p $HOME/.cache")
		}
		p.install(needs, "/home/app/.cache/yarn", "yarn install --frozen-lockfile")
		return "yarn"
	case "bun.lock", "bun.lockb":
		p.write("RUN npm install -g bun")
		p.install(needs, "/cache/bun", "BUN_INSTALL_CACHE_DIR=/cache/bun bun install --frozen-lockfile")
		return "bun"
	case "":
		p.install(needs, "/home/app/.npm", "npm install --no-audit --no-fund")
	default:
		p.install(needs, "/home/app/.npm", "npm ci --no-audit --no-fund")
	}
	return "npm"
}
