// Command web is both the service and the client in the tests. It replies with its allocation's id over HTTP and UDP, and calls
// other services on request.
//
//	web PORT [RESOLVER]
//	web ask ADDRESS...    print the addresses that answer
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// maxInFlight bounds the open requests of a continuous load. Without it, a busy machine lets
// requests pile up until the service misses its health checks, which tests nothing of ours.
const maxInFlight = 2

func main() {
	fmt.Print(os.Getenv("GREETING"))
	if len(os.Args) == 1 { // when run as a health probe, just succeed
		return
	}
	if os.Args[1] == "ask" {
		var wg sync.WaitGroup
		for _, address := range os.Args[2:] {
			wg.Go(func() {
				if _, err := ask("tcp", address, 1500*time.Millisecond); err == nil {
					fmt.Println(address)
				}
			})
		}
		wg.Wait()
		return
	}
	if len(os.Args) > 2 {
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
			return net.Dial(network, os.Args[2]+":53")
		}}
	}
	self, address := []byte(os.Getenv("NOMAD_ALLOC_ID")), ":"+os.Args[1]
	udp, err := net.ListenPacket("udp4", address)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for buf := make([]byte, 64); ; {
			if _, from, err := udp.ReadFrom(buf); err == nil {
				udp.WriteTo(self, from)
			}
		}
	}()
	handleTransfers()
	var sick, enough atomic.Bool
	var failed atomic.Int64
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.Write(self) })
	http.HandleFunc("/slow", func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) })
	http.HandleFunc("/echo", func(w http.ResponseWriter, _ *http.Request) {
		if conn, buffered, err := http.NewResponseController(w).Hijack(); err == nil {
			defer conn.Close()
			io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			io.Copy(conn, buffered)
		}
	})
	http.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) {
		if sick.Load() {
			failed.Add(1)
			http.Error(w, "sick", http.StatusServiceUnavailable)
		}
	})
	http.HandleFunc("/sick", func(http.ResponseWriter, *http.Request) { // makes health checks fail, and returns once one has
		before := failed.Load()
		for sick.Store(true); failed.Load() == before; {
			time.Sleep(time.Millisecond)
		}
	})
	http.HandleFunc("/well", func(http.ResponseWriter, *http.Request) { sick.Store(false) })
	http.HandleFunc("/enough", func(http.ResponseWriter, *http.Request) { enough.Store(true) })
	http.HandleFunc("/lookup", func(w http.ResponseWriter, r *http.Request) {
		found, _ := net.LookupHost(r.FormValue("name"))
		json.NewEncoder(w).Encode(found)
	})
	// /ask sends n requests and counts the responses. Without n, it keeps sending until /enough is called.
	http.HandleFunc("/ask", func(w http.ResponseWriter, r *http.Request) {
		n, _ := strconv.Atoi(r.FormValue("n"))
		every, _ := time.ParseDuration(r.FormValue("every"))
		patience, _ := time.ParseDuration(r.FormValue("patience"))
		var wg sync.WaitGroup
		var mu sync.Mutex
		answers := map[string]int{}
		inFlight := make(chan struct{}, max(n, maxInFlight))
		for i := 0; i < n || n == 0 && !enough.Swap(false); i++ {
			time.Sleep(every)
			inFlight <- struct{}{}
			wg.Go(func() {
				defer func() { <-inFlight }()
				answer, err := ask(r.FormValue("net"), r.FormValue("to"), patience)
				if err != nil {
					answer = []byte("error at " + time.Now().Format("15:04:05.0: ") + err.Error())
				}
				mu.Lock()
				defer mu.Unlock()
				answers[string(answer)]++
			})
		}
		wg.Wait()
		json.NewEncoder(w).Encode(answers)
	})
	if os.Getenv("ABRUPT") != "" { // no graceful shutdown: a signal aborts open requests
		log.Fatal(http.ListenAndServe(address, nil))
	}
	serve(address)
}

// serve shuts down gracefully, like nginx: on a signal it refuses new connections and finishes the open ones.
func serve(address string) {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	listener, err := net.Listen("tcp", address)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		<-stop
		for hasBacklog(listener.(*net.TCPListener)) { // closing the listener would reset the queued connections
			time.Sleep(time.Millisecond)
		}
		listener.Close()
	}()
	var open sync.WaitGroup
	server := http.Server{ConnState: func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			open.Add(1)
		case http.StateClosed:
			open.Done()
		}
	}}
	server.SetKeepAlivesEnabled(false)
	server.Serve(listener)
	open.Wait()
}

// hasBacklog reports whether connections are waiting to be accepted, which happens when the process is starved of CPU.
func hasBacklog(l *net.TCPListener) (waiting bool) {
	raw, err := l.SyscallConn()
	if err != nil {
		log.Fatal(err)
	}
	raw.Control(func(fd uintptr) {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		waiting = n > 0 || err == unix.EINTR
	})
	return waiting
}

// ask sends one request to a service, with a fresh DNS lookup and a new connection.
func ask(network, address string, patience time.Duration) ([]byte, error) {
	if network == "tcp" {
		client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := client.Get("http://" + address)
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		return io.ReadAll(resp.Body)
	}
	conn, err := net.DialTimeout(network, address, patience)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	buf := make([]byte, 64)
	if _, err := conn.Write(buf); err != nil {
		return nil, err
	}
	n, err := conn.Read(buf)
	return buf[:n], err
}
