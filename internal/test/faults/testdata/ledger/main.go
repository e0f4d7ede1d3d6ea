// Command ledger is a test database on two volumes. A POST appends a row to its log and then to its data file, and a GET
// reports their content. Its release number is the last byte of its own binary, so that tests can detect a wrong image.
// It listens only once the URL in $GATE has answered.
package main

import (
	"encoding/json"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
)

const logFile, dataFile = "/log/rows", "/data/rows"

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func read(path string) []string {
	data, err := os.ReadFile(path)
	if !os.IsNotExist(err) {
		check(err)
	}
	return strings.Fields(string(data))
}

func add(path, row string) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	check(err)
	_, err = f.WriteString(row + "\n")
	check(err)
	check(f.Close())
}

func main() {
	self, err := os.ReadFile("/proc/self/exe")
	check(err)
	release := self[len(self)-1]
	if logged := read(logFile); len(logged) == len(read(dataFile))+1 { // it was stopped between the two writes
		add(dataFile, logged[len(logged)-1])
	}
	_, _ = http.Head(os.Getenv("GATE")) // a gate that cannot be reached is open
	var mu sync.Mutex
	log.Fatal(http.ListenAndServe(":80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if r.Method == http.MethodPost {
			add(logFile, r.URL.RawQuery)
			add(dataFile, r.URL.RawQuery)
			return
		}
		if r.URL.Path == "/release" {
			json.NewEncoder(w).Encode(release)
			return
		}
		rows := read(dataFile)
		json.NewEncoder(w).Encode(map[string]any{
			"Release": release, "Password": os.Getenv("PASSWORD"), "Rows": rows, "Torn": !slices.Equal(rows, read(logFile)),
			"Settings": strings.TrimSpace(os.Getenv("MODE") + " " + os.Getenv("TOKEN")),
		})
	})))
}
