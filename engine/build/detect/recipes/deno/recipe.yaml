name: Deno
order: 80
when: '{{and (not .Lock) (.Use "deno.json" "deno.jsonc")}}'
programs: deno
version:
  tool: deno
  variable: DENO_VERSION
  own: [{file: .deno-version}, {file: .dvmrc}]
# Images have only whole versions as their tags, and Deno 1 has other commands.
tag: '{{or (match `^[2-9]\.\d+\.\d+$` .Version) "latest"}}'
notes: '{{if ne (.Part "tag") .Version}}Warning: the newest Deno is used, because only a whole version from 2.0.0 on can be chosen{{end}}'
# What the code imports without the import map is installed before the code is copied, too.
imports: |
  {{$code := .Code "*.[jt]s" "*.[jt]sx" "*/*.[jt]s" "*/*.[jt]sx" "*/*/*.[jt]s" "*/*/*.[jt]sx"}}
  {{range matches `^(?:import|export|\})(?:[^"'\n]* from)? *["']((?:https?://|npm:|jsr:)[\w@./:^~+-]+)["']` $code}} {{word .}}{{end}}
example: deno run -A main.ts
config: '{{.Code "deno.json" "deno.jsonc"}}'
main: '{{.Has "main.ts" "server.ts" "index.ts" "mod.ts" "main.js" "main.tsx" "main.mts" "main.mjs" "server.js" "src/main.ts"}}'
settings: '{{.Part "main" | .Code}}'
build: '{{if .Part "config" | match `"build"\s*:`}}deno task build{{end}}'
start: |
  {{$task := .Part "config" | match `"start"\s*:\s*"(.*)"`}}
  {{if and $task (not (match `--watch|dev\.ts` $task))}}deno task start
  {{else if .Part "settings" | match `^export default`}}deno serve -A --port $PORT {{.Part "main"}}
  {{else if .Part "main"}}deno run -A {{.Part "main"}}
  {{end}}
port: '{{or (.Part "settings" | match `\bport:\s*(\d+)`) "8000"}}'
