name: Deno
order: 80
when: '{{and (not .Lock) (.Use "deno.json" "deno.jsonc")}}'
programs: deno
example: deno run -A main.ts
config: '{{.Code "deno.json" "deno.jsonc"}}'
main: '{{.Has "main.ts" "server.ts" "index.ts" "mod.ts" "main.js" "src/main.ts"}}'
settings: '{{.Part "main" | .Code}}'
build: '{{if .Part "config" | match `"build"\s*:`}}deno task build{{end}}'
start: |
  {{$task := .Part "config" | match `"start"\s*:\s*"(.*)"`}}
  {{if and $task (not (match `--watch|dev\.ts` $task))}}deno task start
  {{else if .Part "settings" | match `^export default`}}deno serve -A --port $PORT {{.Part "main"}}
  {{else if .Part "main"}}deno run -A {{.Part "main"}}
  {{end}}
port: '{{or (.Part "settings" | match `\bport:\s*(\d+)`) "8000"}}'
