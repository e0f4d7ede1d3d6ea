name: Rust
order: 65
when: '{{.Use "Cargo.toml"}}'
programs: cargo|\S*target/release/\S*
version:
  known: ["1"]
  tool: rust
  own: [{file: rust-toolchain*, match: '^(?:channel *= *["''])?(\d[\d.]+)'}]
ignore: target
example: target/release/server
build: cargo build --release{{if .Has "Cargo.lock"}} --locked{{end}}
program: |
  {{$bins := matches `^\[\[bin\]\][^\[]*?name *= *"(.+?)"` (.Code "Cargo.toml")}}
  {{with .Value "Cargo.toml" "package" "default-run"}}{{.}}
  {{else}}{{if eq (len $bins) 1}}{{index $bins 0}}{{else if and (not $bins) (.Has "src/main.rs")}}{{.Value "Cargo.toml" "package" "name"}}{{end}}
  {{end}}
start: '{{with .Part "program"}}{{print "target/release/" . | word}}{{end}}'
replace: '{{with .Part "start"}}^cargo run( --release)?$ => {{.}}{{end}}'
settings: '{{.Code "src/main.rs"}}'
port: '{{if not (.Part "settings" | match `"PORT"`)}}{{.Part "settings" | match `(?:"0\.0\.0\.0(?::|", *)|\[0, 0, 0, 0\], *)(\d+)`}}{{end}}'
before-start: '{{if .Value "Cargo.toml" "dependencies" "rocket"}}export ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT=$PORT{{end}}'
