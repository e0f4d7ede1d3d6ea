// Command ingressbench measures the processor time that the ingress takes for a request, beside nginx and Traefik.
// It uses fixed ports of loopback, so it belongs in a network namespace of its own.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/steppe-project/steppe/bench/proc"
)

const (
	connections = "32"
)

// The kinds of load.
const (
	secure = "TLS"
	http2  = "HTTP/2"
)

type bench struct {
	dir, program    string
	rounds, seconds int
	stops           []func()
}

// subject is a proxy that is measured.
type subject struct {
	name string
	pid  int
	// port is the HTTP port. HTTPS uses port+1.
	port int
}

func (s subject) proc() string { return fmt.Sprint("/proc/", s.pid) }

func main() {
	runtime.LockOSThread() // the other proxies are killed when the thread that started them ends
	var b bench
	flag.StringVar(&b.program, "bin", "bin/steppe", "the binary whose proxy is measured")
	flag.IntVar(&b.rounds, "rounds", 5, "how often each proxy gets each kind of load")
	flag.IntVar(&b.seconds, "seconds", 3, "the length of one load")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	for _, stop := range slices.Backward(b.stops) {
		stop()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "ingressbench:", err)
		os.Exit(1)
	}
}

func (b *bench) run(ctx context.Context) (err error) {
	if b.program, err = filepath.Abs(b.program); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "ingressbench"); err != nil {
		return err
	}
	b.stops = append(b.stops, func() { os.RemoveAll(b.dir) })
	subjects, err := b.startAll(ctx)
	if err != nil {
		return err
	}
	took := map[string][]float64{}
	for range b.rounds { // alternate between the proxies, so that machine load affects all alike
		for _, kind := range []string{secure, http2} {
			for _, s := range subjects {
				micros, err := b.load(ctx, s, kind)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", s.name, kind, err)
				}
				took[kind+", "+s.name] = append(took[kind+", "+s.name], micros)
			}
		}
	}
	for name, all := range took {
		slices.Sort(all)
		fmt.Printf("| %s | %.1f µs | %.1f |\n", name, all[len(all)/2], all)
	}
	return nil
}

// load returns the proxy's processor time for a request, in microseconds.
func (b *bench) load(ctx context.Context, s subject, kind string) (float64, error) {
	url := fmt.Sprintf("https://127.0.0.1:%d/", s.port+1)
	seconds := strconv.Itoa(b.seconds)
	args := []string{"wrk", "-t1", "-c", connections, "-d", seconds, "-H", "Host: " + host, url}
	done, failed := `(\d+) requests in`, `Non-2xx|Socket errors: connect [1-9]`
	if kind == http2 {
		args = []string{"h2load", "-c4", "-m8", "-D", seconds, "-H", ":authority: " + host, url}
		done, failed = `status codes: (\d+) 2xx`, ` [1-9]\d* (failed|[345]xx)`
	}
	_, before, errBefore := proc.Cost(s.proc())
	output, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	_, after, errAfter := proc.Cost(s.proc())
	if err := errors.Join(errBefore, err, errAfter); err != nil {
		return 0, fmt.Errorf("%s: %w\n%s", args[0], err, output)
	}
	count := regexp.MustCompile(done).FindSubmatch(output)
	if count == nil || string(count[1]) == "0" || regexp.MustCompile(failed).Match(output) {
		return 0, fmt.Errorf("requests failed:\n%s", strings.TrimSpace(string(output)))
	}
	requests, err := strconv.ParseFloat(string(count[1]), 64)
	return float64((after - before).Microseconds()) / requests, err
}
