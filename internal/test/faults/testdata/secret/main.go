// Command secret drops root privileges, as databases do, and keeps running if the secret in its file, environment and argument is the same.
package main

import (
	"log"
	"os"
	"syscall"
	"time"
)

func main() {
	_ = syscall.Setuid(999) // fails, harmlessly, if not running as root
	data, err := os.ReadFile("/secrets/db/password")
	if err != nil || string(data) != os.Getenv("PW") || string(data) != os.Args[1] {
		log.Fatalf("%q, %v", data, err)
	}
	if len(os.Args) == 2 {
		time.Sleep(time.Hour)
	}
}
