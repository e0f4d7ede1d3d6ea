// Worker reads work items from the queue whose address is its argument. Each item is a line with the CPU time to burn, in
// nanoseconds, and is acknowledged with one byte.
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
