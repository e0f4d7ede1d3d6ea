name: Elixir
order: 70
when: '{{.Use "mix.exs"}}'
programs: mix|elixir
version:
  tool: elixir
  variable: ELIXIR_VERSION
  own: [{file: .elixir-version}, {file: elixir_buildpack.config, match: '^elixir_version=v?([\d.]+)'}]
  ranges: [{file: mix.exs, match: '\belixir: *"(.+?)"'}]
dependencies: '{{range matches `\{:(\w+),` (.Code "mix.exs" "apps/*/mix.exs")}} {{.}}{{end}}'
ignore: _build deps .elixir_ls
settings: '{{.Code "config/runtime.exs" "config/releases.exs" "config/prod*.exs"}}'
build: mix compile
after-build: '{{if and (match `_build/prod/rel` .Web) (not (match `mix release` .Build))}}RUN mix release{{end}}'
start: mix run --no-halt --no-compile
