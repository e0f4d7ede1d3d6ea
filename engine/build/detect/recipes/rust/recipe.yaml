name: Rust
order: 65
when: '{{.Use "Cargo.toml"}}'
programs: cargo|\S*target/release/\S*
version:
  tool: rust
  own: [{file: rust-toolchain*, match: '^(?:channel *= *["''])?(\d[\d.]+)'}, {file: .rust-version}]
ignore: target
example: target/release/server
build: cargo build --release{{if .Has "Cargo.lock"}} --locked{{end}}
program: |
  {{$bins := matches `^\[\[bin\]\][^\[]*?name *= *"(.+?)"` (.Code "Cargo.toml")}}
  {{with .Value "Cargo.toml" "package" "default-run"}}{{.}}
  {{else}}{{if eq (len $bins) 1}}{{index $bins 0}}{{else if and (not $bins) (.Has "src/main.rs")}}{{.Value "Cargo.toml" "package" "name"}}{{end}}
  {{with .Part "member"}}{{$.Value (print . "/Cargo.toml") "package" "name"}}{{end}}
  {{end}}
# The only member of a workspace that is a program.
member: |
  {{if and (.Value "Cargo.toml" "workspace") (not (.Value "Cargo.toml" "package"))}}
  {{$all := print (.Files "*/src/main.rs" "*/*/src/main.rs") | replace `\b(?:xtask|examples)/\S*` "" | matches `([\w./-]+)/src/main\.rs`}}
  {{if eq (len $all) 1}}{{index $all 0}}{{end}}
  {{end}}
manifest: '{{.Code "Cargo.toml" "*/Cargo.toml" "*/*/Cargo.toml"}}'
start: '{{with .Part "program"}}{{print "target/release/" . | word}}{{end}}'
replace: '{{with .Part "start"}}^cargo run( --release)?$ => {{.}}{{end}}'
settings: '{{.Code "src/main.rs"}}{{with .Part "member"}}{{print . "/src/main.rs" | $.Code}}{{end}}'
port: '{{if not (.Part "settings" | match `"PORT"`)}}{{.Part "settings" | match `(?:"0\.0\.0\.0(?::|", *)|\[0, 0, 0, 0\], *)(\d+)`}}{{end}}'
before-start: |
  {{if .Part "manifest" | match `^(?:\[?dependencies\.)?rocket *[=.\]]`}}
  export ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT=$PORT ROCKET_PROXY_PROTO_HEADER=X-Forwarded-Proto
  {{end}}
# With this feature, Rocket does not start without a key.
secrets: '{{if .Part "manifest" | match `^(?:rocket *= *\{[^}]*|\[dependencies\.rocket\][^\[]*\[[^\]]*)"secrets"`}}ROCKET_SECRET_KEY=hex{{end}}'
