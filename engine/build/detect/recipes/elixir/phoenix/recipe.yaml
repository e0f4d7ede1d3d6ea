name: Phoenix
when: '{{.Uses "phoenix"}}'
tools: |
  {{if .Has "assets/package.json"}}
  COPY --from=node:{{.DefaultVersion "node"}}-slim /usr/local /opt/node
  ENV PATH=$PATH:/opt/node/bin
  COPY --chown=65534 assets/package*.json assets/
  RUN npm install --no-audit --no-fund --prefix assets
  {{end}}
  {{if match `"assets\.setup"` (.Code "mix.exs")}}RUN mix assets.setup{{end}}
# Before version 1.6, Phoenix left its assets to npm.
build: |
  mix compile
  {{- if match `"assets\.deploy"` (.Code "mix.exs")}} && mix assets.deploy
  {{- else}}
    {{- if .Value "assets/package.json" "scripts" "deploy"}} && npm run deploy --prefix assets{{end}}
    {{- if .Part "settings" | match `cache_static_manifest`}} && mix phx.digest{{end}}
  {{- end}}
start: mix phx.server --no-compile
before-start: |
  {{.Inherited "before-start"}}
  export PHX_SERVER=true
secrets: SECRET_KEY_BASE=hex
database: '{{if .Uses "postgrex"}}postgres{{else if .Uses "myxql"}}mariadb{{end}}'
migration: '{{if .Uses "ecto_sql"}}mix ecto.migrate{{end}}'
