name: TanStack Start
# With Nitro, the build makes a server. Without, it makes only a handler for one.
order: 3
when: '{{.Uses "@tanstack/react-start" "@tanstack/solid-start"}}'
tools: '{{if not (or .Web (.Part "start-script") (.Uses "srvx"))}}RUN npm install -g srvx{{end}}'
start: '{{or (.Part "start-script") "srvx --prod -s ../client dist/server/server.js"}}'
