package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"time"
)

// pattern is the data that /stream sends, and that tests search for in packet captures.
const pattern = "(in the clear) "

// transfer is the state of the download that /pull has started.
type transfer struct {
	bytes, stall atomic.Int64
	failure      atomic.Value
	stopped      atomic.Bool
}

func handleTransfers() {
	var current atomic.Pointer[transfer]
	http.HandleFunc("/address", func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(os.Getenv("NOMAD_ALLOC_IP")) })
	http.HandleFunc("/caller", func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		io.WriteString(w, host)
	})
	http.HandleFunc("/stream", func(w http.ResponseWriter, r *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		pause, _ := time.ParseDuration(r.FormValue("pause"))
		for chunk := bytes.Repeat([]byte(pattern), 8192); err == nil; time.Sleep(pause) {
			_, err = conn.Write(chunk)
		}
	})
	// /pull starts to download /stream from an address, and stops the last download.
	http.HandleFunc("/pull", func(_ http.ResponseWriter, r *http.Request) {
		next := &transfer{}
		if last := current.Swap(next); last != nil {
			last.stopped.Store(true)
		}
		if to := r.FormValue("to"); to != "" {
			go next.pull(to, r.FormValue("pause"))
		}
	})
	// /pulled reports the bytes downloaded so far, and the longest stall since the last call.
	http.HandleFunc("/pulled", func(w http.ResponseWriter, _ *http.Request) {
		t := current.Load()
		json.NewEncoder(w).Encode(map[string]any{"Bytes": t.bytes.Load(), "Stall": t.stall.Swap(0), "Failure": t.failure.Load()})
	})
	http.HandleFunc("/roundtrip", func(w http.ResponseWriter, r *http.Request) { json.NewEncoder(w).Encode(roundTrip(r.FormValue("to"))) })
}

func (t *transfer) pull(address, pause string) {
	conn, err := net.Dial("tcp", address)
	if err == nil {
		defer conn.Close()
		_, err = io.WriteString(conn, "GET /stream?pause="+pause+" HTTP/1.0\r\n\r\n")
	}
	for buffer := make([]byte, 1<<20); err == nil && !t.stopped.Load(); {
		var n int
		began := time.Now()
		n, err = conn.Read(buffer)
		t.stall.Store(max(t.stall.Load(), int64(time.Since(began))))
		t.bytes.Add(int64(n))
	}
	if err != nil {
		t.failure.Store(err.Error())
	}
}

// roundTrip returns the median time for a UDP packet and its answer, or 0 after an error.
func roundTrip(address string) time.Duration {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return 0
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	times, buffer := make([]time.Duration, 1000), make([]byte, 64)
	for i := range times {
		began := time.Now()
		conn.Write(buffer)
		if _, err := conn.Read(buffer); err != nil {
			return 0
		}
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[len(times)/2]
}
