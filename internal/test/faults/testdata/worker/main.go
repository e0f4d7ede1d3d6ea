// Worker takes work from the queue at the address in its argument. Each line is processor time to use, in
// nanoseconds. It answers each with a byte.
package main

import (
	"bufio"
	"log"
	"net"
	"os"
	"strconv"
	"syscall"
)

func main() {
	conn, err := net.Dial("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		work, _ := strconv.ParseInt(lines.Text(), 10, 64)
		for end := used() + work; used() < end; {
		}
		_, _ = conn.Write([]byte{0})
	}
}

func used() int64 {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return usage.Utime.Nano() + usage.Stime.Nano()
}
