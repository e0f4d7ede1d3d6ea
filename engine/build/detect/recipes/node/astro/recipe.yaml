name: Astro
when: '{{.Uses "astro"}}'
config: '{{.Code "astro.config.*"}}'
adapter: '{{.Part "config" | match `["'']@astrojs/(node|vercel|netlify|cloudflare|deno)`}}'
refuse: |
  {{if or .Processes .ChosenOutput (.Part "start-script")}}
  {{else if and (ne (.Part "adapter") "node") (.Part "config" | match `\boutput\s*:\s*["'](?:server|hybrid)`)}}
  this Astro site renders on a server, and has no adapter for Node: run npx astro add node
  {{else if .Part "config" | match `\bmode\s*:\s*["']middleware`}}
  this Astro site is a middleware: name the server that uses it with -start
  {{end}}
directory: '{{or (.Part "config" | match `\boutDir\s*:\s*["''](.+?)["'']`) "dist" | .Directory}}'
start: '{{or (.Part "start-script") (and (eq (.Part "adapter") "node") (print "node " (.Part "directory") "/server/entry.mjs"))}}'
output: '{{if not (.Part "start")}}{{.Part "directory"}}{{if .Part "adapter"}} .vercel/output/static{{end}}{{end}}'
fallback: =404
# Astro believes the ingress's headers only for the domains in its configuration, and otherwise refuses forms behind HTTPS.
before-build: |
  {{if and (eq (.Part "adapter") "node") (not (.Part "config" | match `allowedDomains`))}}
  {{with .Has "astro.config.*" | match `^astro\.config\.(m?[jt]s)$`}}
  RUN mv astro.config.{{.}} astro.own.config.{{.}} && echo 'import own from "./astro.own.config.{{.}}"; \
      export default {...own, security: {...own.security, allowedDomains: [{}]}};' >astro.config.mjs
  {{end}}
  {{end}}
