name: Node
# Projects in all languages have a package.json for their assets, and sites have one for their tools.
order: 90
when: '{{and (.Use "package.json") (or (.Part "start") (.Script "build") .Options.Build .Packages (not (.Borrow "static" "when")))}}'
programs: node|npm|npx|yarn|pnpm|bun
version:
  tool: node|nodejs
  variable: NODE_VERSION
  own: [{file: .nvmrc}, {file: .node-version}]
  ranges: [{file: package.json, keys: [volta, node]}, {file: package.json, keys: [engines, node]}]
  aliases: {lts/*: "*", lts: "*", node: "26", stable: "26", latest: "26", lts/krypton: "24", lts/jod: "22", lts/iron: "20",
            lts/hydrogen: "18", lts/gallium: "16", lts/fermium: "14", lts/erbium: "12"}
dependencies: '{{.Value "package.json" "dependencies"}} {{.Value "package.json" "devDependencies"}}'
ignore: '**/.next **/.nuxt **/.output **/.svelte-kit **/.turbo **/.angular'
# Scripts of a newer Yarn find their packages only if it starts them.
expand-scripts: '{{or (not (match `^__metadata:` (.Read "/yarn.lock"))) (match `nodeLinker\W+(?:node-modules|pnpm)` (.Code "/.yarnrc.yml"))}}'
example: node server.js

package: '{{if not (or .Package .Processes .ChosenOutput (.Part "is-app"))}}{{.OnlyApp}}{{end}}'
is-app: '{{or (and (ne .Kind "Node") (or .Package (not .Packages) (.Has "src" "app" "pages"))) (.Part "start-script") (.Has "server.js")}}'

# The start script, unless it is the development server of a site.
start-script: |
  {{$page := .Has "index.html" "dist/index.html"}}
  {{if and $page (.Uses "browser-sync") (not (.Uses "express"))}}
  {{else if and (or $page (.Script "build")) (.IsDevelopment "npm start") (not (match `\bstrapi\b` (.Script "start")))}}
  {{else if .Script "start"}}{{.Manager}} start
  {{end}}
main: |
  {{$main := or (.Value "package.json" "main") "index.js" | replace `^\./` ""}}
  {{if .Has "server.js"}}server.js
  {{else if .Has "index.html"}}
  {{else if eq .Manager "bun"}}{{.Has $main "index.ts" "server.ts" "src/index.ts" "app.js"}}
  {{else}}{{or (.Has $main "app.js") (and (.Part "server-library") (.Script "build") (.Value "package.json" "main"))}}
  {{end}}
server-library: '{{.Value "package.json" "dependencies" | match `^(express|fastify|koa|hono|elysia|@hapi/hapi)$`}}'
start: |
  {{if .Part "start-script"}}{{.Part "start-script"}}
  {{else if .Part "main"}}{{if and (eq .Manager "bun") (.Part "main" | match `\.ts$`)}}bun{{else}}node{{end}} {{.Part "main" | word}}
  {{end}}
build: '{{if .Script "heroku-postbuild"}}{{.Manager}} run heroku-postbuild{{else if .Script "build"}}{{.Manager}} run build{{end}}'
# A build that installs the packages of another directory needs their devDependencies too.
installs-more: |
  {{match `\b(?:npm|yarn|pnpm)\b[^;&|]* (?:install|ci|i)\b|\byarn *(?:&&|;)` (print .Build ";" (.Script "build") ";" (.Script "heroku-postbuild"))}}
output: |
  {{if and (not (.Part "start")) (or (.Script "build") .Options.Build) (not (.Part "is-server"))}}dist dist/*/browser build out _site public{{end}}
is-server: '{{and (not (.Has "index.html" "*/index.html")) (or (.Part "server-library") (match `^tsc[^&]*$` (.Script "build")))}}'
# A single-page app gets its index for any path. Another site has its own page for errors.
fallback: '{{if and (.Has "404.html" "src/404.html" "public/404.html") (not (.Uses "react" "vue" "svelte" "preact" "solid-js"))}}=404{{else}}/index.html{{end}}'

settings: '{{.Code "server.*s" "app.*s" "index.*s" "main.*s" "bin/www" "src/server.*s" "src/app.*s" "src/index.*s" "src/main.*s"}}'
port: |
  {{if not (match `env(\.|\[.)PORT\b|\bPORT\b.*\} *= *process\.env|get\w*(<\w+>)?\(.PORT` (.Part "settings"))}}
  {{match `\.listen\(\s*(?:\{[^}]*port:\s*)?(\d{2,5})\b|\bserve\(\s*\{[^}]*port:\s*(\d{2,5})\b|^(?:const|let|var) (?i:port) *= *(\d{2,5});?$` (.Part "settings")}}
  {{end}}

# The URL of Steppe's PostgreSQL has a query, to which code that appends its own would add a second question mark.
before-start: |
  {{.Inherited "before-start"}}
  {{$code := .Code "db.*s" "*/db.*s" "*/*/db.*s" "db/*.*s" "*/db/*.*s" "*/*/db/*.*s" "database.*s" "*/database.*s"}}
  {{range print $code (.Part "settings") | matches `env\.([A-Z_]+_URL)!?(?:\}|\s*\+\s*["'\x60])\?\w+=`}}
  export {{.}}="${ {{- .}}%[?]sslmode=disable}"
  {{end}}

example-variables: '{{range matches `^([A-Z][A-Z0-9_]*)=` (.Code ".env.example" "/.env.example")}} {{.}}{{end}}'
database-variable: |
  {{or (match `\burl *= *env\("(\w+)"` (.Code "prisma/*.prisma")) (.Part "example-variables" | match `\b(?:DATABASE|POSTGRES)_URL\b`)
    (.Part "settings" | match `env\.(DATABASE_URL)\b`)}}
database: |
  {{$provider := match `provider *= *"(postgres|mysql)` (.Code "prisma/*.prisma")}}
  {{with .Part "database-variable"}}
  {{if or (eq $provider "postgres") (eq . "POSTGRES_URL") ($.Uses "pg" "postgres")}}postgres{{if ne . "DATABASE_URL"}},variable={{.}}{{end}}
  {{else if eq $provider "mysql"}}mariadb{{if ne . "DATABASE_URL"}},variable={{.}}{{end}}
  {{end}}
  {{end}}
notes: |
  {{range .Directories}}{{if $.Value (print "/" . "/package.json") "dependencies" "@vercel/postgres"}}
  Warning: @vercel/postgres connects only to Neon's databases, and not to one of -db: give the URL of yours with -e
  {{end}}{{end}}
sqlite: '{{or (.Uses "sqlite3" "better-sqlite3") (match `provider *= *"sqlite` (.Code "prisma/*.prisma"))}}'
only-sqlite: '{{not (.Uses "pg" "postgres" "pg-promise" "mysql" "mysql2" "mariadb")}}'
migration: |
  {{if and (.Uses "prisma") (.Has "prisma/migrations")}}prisma migrate deploy
  {{else if match `^drizzle-kit migrate` (.Script "db:migrate")}}{{.Script "db:migrate"}}
  {{end}}
secrets: |
  {{range .Part "example-variables" | matches `\b(?:NEXT|BETTER_)?AUTH_SECRET\b|\bSESSION_SECRET\b`}}
  {{.}}=hex
  {{end}}

# Some dependencies need a compiler, git or OpenSSL, which the slim image lacks.
image: |
  {{$all := print (.Read "package.json") (and .Lock (.Read (print "/" .Lock)))}}
  node:{{.Version}}{{if not (match `node-gyp["@:]|node-addon-api|prebuild-install|prisma|git\+(?:ssh|https)://.*#` $all)}}-slim{{end}}

manager: |
  {{$pinned := .Value "/package.json" "packageManager" | match (print "^" .Manager `@([\d.]+)`)}}
  {{$series := .Value "/package.json" "engines" .Manager | match `^[~^=v]?(\d+)(?:\.[\dx*]+)*$`}}
  {{$lock := and .Lock (.Use (print "/" .Lock) | .Read)}}
  ARG NPM_CONFIG_REGISTRY
  ENV NPM_CONFIG_PREFIX=$HOME PATH=$HOME/bin:$PATH
  {{if eq .Manager "pnpm"}}
  RUN npm install -g pnpm@{{or $pinned $series (and (match `^lockfileVersion: '?6` $lock) "8") (and (match `^lockfileVersion: '?5` $lock) "7") "10"}}
  {{/* A project that lists no scripts for pnpm 10 to run expects all, as with earlier versions. */}}
  {{if not (or $pinned $series (match `BuiltDependencies|allowBuilds` (print (.Read "/package.json") (.Read "/pnpm-workspace.yaml"))))}}
  ARG npm_config_dangerously_allow_all_builds=true
  {{end}}
  {{else if eq .Manager "bun"}}
  RUN npm install -g bun{{with $pinned}}@{{.}}{{end}}
  {{else if and (eq .Manager "yarn") (match `^[2-9]` $pinned)}}
  RUN npm install -g --force corepack && corepack enable && mkdir -p $HOME/.cache
  {{else if eq .Manager "yarn"}}
  RUN mkdir -p $HOME/.cache && (command -v yarn || npm install -g yarn@1)
  {{end}}
  {{if and (ne .Manager "bun") (print .Web ";" (.Script "start") ";" (.Script "build") | match `(?:^|[;&] *)bunx? `)}}RUN npm install -g bun{{end}}

install-command: |
  {{$frozen := and .Lock " --frozen-lockfile"}}
  {{$own := print .Platform.Build ";" .Options.Build | match (print .Manager `(?: ci| i| install)?((?: --[\w-]+)+)`)}}
  {{$flags := ""}}{{range matches ` --(?:legacy-peer-deps|force|ignore-scripts|ignore-engines)\b` $own}}{{$flags = print $flags .}}{{end}}
  {{$frozen = print $frozen $flags}}
  {{if eq .Manager "pnpm"}}RUN --mount=type=cache,uid=65534,target=/cache/pnpm pnpm install{{$frozen}} --store-dir /cache/pnpm
  {{else if eq .Manager "yarn"}}RUN --mount=type=cache,uid=65534,target=/home/app/.cache/yarn yarn install{{$frozen}}
  {{else if eq .Manager "bun"}}RUN --mount=type=cache,uid=65534,target=/cache/bun BUN_INSTALL_CACHE_DIR=/cache/bun bun install{{$frozen}}
  {{else}}RUN --mount=type=cache,uid=65534,target=/home/app/.npm npm {{if .Lock}}ci{{else}}install{{end}} --no-audit --no-fund{{$flags}}
  {{end}}

# The project's own hooks need its source. They run later, so that a change of that installs nothing again.
hooks: |
  {{range $dir := .Directories}}{{range fields "install postinstall prepare"}}
  {{if $.Value (print "/" $dir "/package.json") "scripts" .}}{{$dir}} {{.}}{{end}}
  {{end}}{{end}}
run-hooks: |
  {{range .Part "hooks" | lines}}
  RUN {{if not (match `^\. ` .)}}cd {{index (fields .) 0}} && {{end}}{{$.Manager}} run {{index (fields .) 1}}
  {{end}}
# Dependencies that lie in the project. They may have such dependencies themselves, which are not followed.
local: |
  {{range $dir := .Directories}}{{range $.Read (print "/" $dir "/package.json") | matches `"(?:file|link|portal):([^"]+)"` | $.Local $dir}}
  {{if $.Code (print "/" . "/package.json") | match `"(?:file|link|portal):`}}.{{else}}{{.}}{{end}}
  {{end}}{{end}}
install: |
  {{.Part "manager"}}
  {{$manifests := ""}}{{range .Directories}}{{$manifests = print $manifests ($.Read (print "/" . "/package.json"))}}{{end}}
  {{$prebuild := .Value "/package.json" "scripts" "heroku-prebuild"}}
  {{if or $prebuild (match `"preinstall"` (replace `"preinstall".*only-allow` "" $manifests)) (.Has "/binding.gyp") (.Part "local" | match `^\.$`)}}
  COPY --chown=65534 . ./
  {{if $prebuild}}RUN npm run heroku-prebuild{{end}}
  {{else}}
  COPY --chown=65534 --parents package.json .npmrc*{{with .Lock}} {{.}}{{end}}
    {{- range .Files "/pnpm-workspace.yaml" "/.pnpmfile.cjs" "/.yarnrc" "/.yarnrc.yml" "/.yarn" "/bunfig.toml" "/patches"}} {{base .}}*{{end}}
    {{- range .Part "local" | lines}} {{.}}{{end}}
    {{- range .Packages}} {{.}}/package.json*{{if $.Value (print "/" . "/package.json") "bin"}} {{.}}*{{end}}{{end}} ./
  {{end}}
  {{range .Part "hooks" | lines}}
  RUN npm pkg delete scripts.{{index (fields .) 1}} --prefix {{index (fields .) 0}}
  {{end}}
  {{.Part "install-command"}}
  {{/* Webpack 4 hashes with MD4, which Node has turned off since version 17. */}}
  {{$lock := and .Lock (.Read (print "/" .Lock))}}
  {{if and (not (match `^1[0-6]` .Version)) (match `^    "node_modules/webpack": \{\s*"version": "4\.|^"?webpack@.*\s+version:? "?4\.` $lock)}}
  ARG NODE_OPTIONS=--openssl-legacy-provider
  {{end}}

toolchain: |
  {{$_ := .Use "package.json"}}
  COPY --from=node:{{.Version}}-slim /usr/local /opt/node
  ENV PATH=$PATH:/opt/node/bin
  {{.Part "install"}}

# Pages that are rendered in the build read variables, and most only check that they are set.
build-variables: |
  {{range .Part "example-variables" | fields}}
  {{if eq . ($.Part "database-variable")}}
  {{else if not (match `^(?:PORT|NODE_ENV|HOST|HOME|PATH)$|PUBLIC_` .)}}ARG {{.}}
  {{end}}
  {{end}}
no-database: '{{if .Part "database"}}{{$name := .Part "database-variable"}}export {{$name}}=${ {{- $name}}:-postgres://build@127.0.0.1/none};{{end}}'
