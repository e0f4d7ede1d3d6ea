// Package welcome serves the web page of `make demo`. It runs from Steppe's own binary in a container, and shows where it is running.
//
// Example:
//
//	if welcome.Main(os.Args) {
//		return
//	}
package welcome

import (
	"cmp"
	"fmt"
	"html/template"
	"net/http"
	"os"
	"time"
)

// mainArg is the argument of a process that serves the page.
const mainArg = "__welcome"

var page = template.Must(template.New("page").Parse(`<!doctype html>
<html lang="en">
<meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>It runs</title>
<style>
body { font: 18px/1.5 system-ui, sans-serif; max-width: 34rem; margin: 15vh auto; padding: 0 1rem; color: #223; }
h1 { font-size: 2.2rem; margin: 0 } td { padding: .2rem 1.5rem .2rem 0; vertical-align: top } code { background: #eef; padding: .1rem .3rem }
@media (prefers-color-scheme: dark) { body { background: #112; color: #dde } code { background: #223 } }
</style>
<h1>It runs.</h1>
<p>This page comes from a container on Steppe.</p>
<table>{{range .Facts}}<tr><td>{{.Name}}<td><code>{{.Value}}</code>{{end}}</table>
<p>Next: <code>steppe run -p 8081:80 nginx</code></p>
`))

type fact struct{ Name, Value string }

// Main serves the page if the process was started for that. It then returns only on failure.
func Main(args []string) (handled bool) {
	if len(args) != 2 || args[1] != mainArg {
		return false
	}
	hostname, _ := os.Hostname() // on an error, the page shows an empty name
	facts := []fact{
		{"Job", os.Getenv("NOMAD_JOB_ID")}, {"Instance", os.Getenv("NOMAD_ALLOC_NAME")}, {"Container", hostname}, {"Datacenter", os.Getenv("NOMAD_DC")},
	}
	server := &http.Server{
		Addr: ":" + cmp.Or(os.Getenv("PORT"), "80"), ReadHeaderTimeout: 10 * time.Second,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			_ = page.Execute(w, map[string]any{"Facts": facts}) // fails only if the client has disconnected
		}),
	}
	fmt.Fprintln(os.Stderr, server.ListenAndServe())
	os.Exit(1)
	return true
}
