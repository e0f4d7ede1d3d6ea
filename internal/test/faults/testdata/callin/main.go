// Command callin tells a benchmark that its container runs: it sends the variable CALL to an address, and waits for SIGTERM.
package main

import (
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	go call(os.Args[1])
	<-stop
}

func call(address string) {
	for {
		conn, err := net.DialTimeout("tcp", address, 200*time.Millisecond)
		if err == nil {
			fmt.Fprint(conn, os.Getenv("CALL"))
			conn.Close()
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
