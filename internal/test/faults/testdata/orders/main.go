// Command orders is the application of TestForks, TestLogin and TestYear.
//
//	/               answers with the result of ?sql= or $QUERY in $DATABASE_URL, or without one with $VERSION
//	/dial?to=ADDR   says whether it can connect
//	/env?name=NAME  answers with a variable
//	/headers        answers with the request's headers
//	/note           reads a file in /data, or with POST writes it
//	/ticks          answers without an end
package main

import (
	"cmp"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"
)

func main() {
	if os.Getenv("MODE") == "broken" {
		log.Fatal("the MODE broken is not known")
	}
	if os.Getenv("QUERY") == "crash later" {
		os.Unsetenv("DATABASE_URL")
		time.AfterFunc(8*time.Second, func() { log.Fatal("the last words") })
	}
	http.HandleFunc("/{$}", query)
	http.HandleFunc("/dial", func(w http.ResponseWriter, r *http.Request) {
		conn, err := net.DialTimeout("tcp", r.FormValue("to"), 2*time.Second)
		if err == nil {
			err = conn.Close()
		}
		fmt.Fprint(w, err == nil)
	})
	http.HandleFunc("/env", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, os.Getenv(r.FormValue("name"))) })
	http.HandleFunc("/headers/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header) })
	http.HandleFunc("/note", note)
	http.HandleFunc("/ticks", func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil && http.NewResponseController(w).Flush() == nil {
			fmt.Fprintln(w, "tick")
			time.Sleep(100 * time.Millisecond)
		}
	})
	log.Fatal(http.ListenAndServe(":80", nil))
}

func query(w http.ResponseWriter, r *http.Request) {
	if only := os.Getenv("ALLOWED_HOST"); only != "" && r.Host != only {
		http.Error(w, "invalid host", http.StatusBadRequest)
		return
	}
	if os.Getenv("DATABASE_URL") == "" {
		fmt.Fprint(w, os.Getenv("VERSION"))
		return
	}
	out, err := exec.Command("psql", os.Getenv("DATABASE_URL"), "-XqAtc", cmp.Or(r.URL.Query().Get("sql"), os.Getenv("QUERY"))).CombinedOutput()
	if err != nil && !strings.Contains(r.Header.Get("Accept"), "text/html") { // browsers get the error as a page, as in some real apps
		w.WriteHeader(http.StatusInternalServerError)
	}
	fmt.Fprintf(w, "%s", out)
}

func note(w http.ResponseWriter, r *http.Request) {
	text, err := os.ReadFile("/data/note")
	if r.Method == http.MethodPost {
		if text, err = io.ReadAll(r.Body); err == nil {
			err = os.WriteFile("/data/note", text, 0o600)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprintf(w, "%s", text)
}
