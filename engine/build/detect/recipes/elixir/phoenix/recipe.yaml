name: Phoenix
when: '{{.Uses "phoenix"}}'
tools: |
  {{if .Has "assets/package.json"}}
  COPY --from=node:24-slim /usr/local /opt/node
  ENV PATH=$PATH:/opt/node/bin
  COPY --chown=65534 assets/package*.json assets/
  RUN npm install --no-audit --no-fund --prefix assets
  {{end}}
  {{if match `"assets\.setup"` (.Code "mix.exs")}}RUN mix assets.setup{{end}}
build: mix compile{{if match `"assets\.deploy"` (.Code "mix.exs")}} && mix assets.deploy{{end}}
start: mix phx.server --no-compile
before-start: |
  {{.Inherited "before-start"}}
  export PHX_SERVER=true
secrets: SECRET_KEY_BASE=hex
database: '{{if .Uses "postgrex"}}postgres{{else if .Uses "myxql"}}mariadb{{end}}'
migration: '{{if .Uses "ecto_sql"}}mix ecto.migrate{{end}}'
