// Command sh is the application of TestReleases. It has that name because a release command is run by the image's shell.
//
//	sh              serves its version and its secret
//	sh -c URL       is a migration, which succeeds if the URL answers with 200
//
// Some versions are bad. "crash" ends soon after it has begun to listen, and "late" after ten seconds. "error" answers with 500,
// and "decay" does so after five seconds.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"time"
)

func main() {
	if len(os.Args) > 2 {
		resp, err := http.Post(os.Args[2], "", nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			log.Fatal("the migration has failed: ", err)
		}
		return
	}
	version, began := os.Getenv("VERSION"), time.Now()
	if life, ends := map[string]time.Duration{"crash": 300 * time.Millisecond, "late": 10 * time.Second}[version]; ends {
		time.AfterFunc(life, func() { log.Fatal("the last words") })
	}
	log.Fatal(http.ListenAndServe(":80", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if version == "crash" || version == "error" || version == "decay" && time.Since(began) > 5*time.Second {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, version, " ", os.Getenv("TOKEN"))
	})))
}
