package bridge

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/plugins"
)

func request(i int) *plugins.NetworkRequest {
	return &plugins.NetworkRequest{ID: fmt.Sprint("n", i), Ports: []plugins.PublishedPort{port(10000+i, 80)}}
}

// BenchmarkAttach is one network with a published port; its removal is BenchmarkDetach.
func BenchmarkAttach(b *testing.B) {
	d := started(b, nil)
	attach(b, d, "first")
	var times []time.Duration
	defer func() { b.ReportMetric(median(times), "p50-ms") }()
	for i := 0; b.Loop(); i++ {
		began := time.Now()
		if _, err := d.Attach(b.Context(), request(i)); err != nil {
			b.Fatal(err)
		}
		times = append(times, time.Since(began))
		b.StopTimer()
		if err := d.Detach(b.Context(), request(i).ID); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}

// BenchmarkDetach is the other half of BenchmarkAttach.
func BenchmarkDetach(b *testing.B) {
	d := started(b, nil)
	attach(b, d, "first")
	var times []time.Duration
	defer func() { b.ReportMetric(median(times), "p50-ms") }()
	for i := 0; b.Loop(); i++ {
		b.StopTimer()
		if _, err := d.Attach(b.Context(), request(i)); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		began := time.Now()
		if err := d.Detach(b.Context(), request(i).ID); err != nil {
			b.Fatal(err)
		}
		times = append(times, time.Since(began))
	}
}

// median returns the median in milliseconds. On a busy machine, a mean would mostly measure other programs.
func median(times []time.Duration) float64 {
	slices.Sort(times)
	return float64(times[len(times)/2].Microseconds()) / 1000
}

// many is how many networks come and go at once.
const many = 100

// together does something for many networks at once.
func together(b *testing.B, do func(i int) error) {
	b.Helper()
	var all sync.WaitGroup
	for i := range many {
		all.Go(func() {
			if err := do(i); err != nil {
				b.Error(err)
			}
		})
	}
	all.Wait()
}

// BenchmarkMany is a hundred networks at once, each with a port: made, and removed.
func BenchmarkMany(b *testing.B) {
	d := started(b, nil)
	make := func(i int) error { _, err := d.Attach(b.Context(), request(i)); return err }
	remove := func(i int) error { return d.Detach(b.Context(), request(i).ID) }
	b.Run("attach", func(b *testing.B) {
		for b.Loop() {
			together(b, make)
			b.StopTimer()
			together(b, remove)
			b.StartTimer()
		}
	})
	b.Run("detach", func(b *testing.B) {
		for b.Loop() {
			b.StopTimer()
			together(b, make)
			b.StartTimer()
			together(b, remove)
		}
	})
}

// BenchmarkReconcile compares a hundred networks that nobody has touched. It also
// reports the memory of this process.
func BenchmarkReconcile(b *testing.B) {
	d := started(b, nil)
	before := memory(b)
	together(b, func(i int) error { _, err := d.Attach(b.Context(), request(i)); return err })
	each := float64(memory(b)-before) / many
	d.reconcile()
	for b.Loop() {
		if words := d.reconcile(); len(words) > 0 {
			b.Fatalf("repaired %q", words)
		}
	}
	b.ReportMetric(each, "kB/network")
	together(b, func(i int) error { return d.Detach(b.Context(), request(i).ID) })
}

// memory returns this process's private memory, in kB.
func memory(b *testing.B) int {
	b.Helper()
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		b.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	n, err := strconv.Atoi(strings.Fields(rest)[0])
	if err != nil {
		b.Fatal(err)
	}
	return n
}

// BenchmarkServiceSync brings services of three endpoints to a node that has none, and changes one of them.
func BenchmarkServiceSync(b *testing.B) {
	for _, size := range []int{500, 10000} {
		all := catalogue(size)
		b.Run(fmt.Sprint("full-", size), func(b *testing.B) {
			d := started(b, nil)
			for b.Loop() {
				update(b, d, plugins.ServiceUpdate{Full: true, Range: serviceRange, Services: all})
				b.StopTimer()
				update(b, d, plugins.ServiceUpdate{Full: true})
				b.StartTimer()
			}
		})
		b.Run(fmt.Sprint("change-", size), func(b *testing.B) {
			d := started(b, nil)
			offer(b, d, all...)
			targets := []string{"192.0.2.1:1", "192.0.2.1:2", "192.0.2.1:3"}
			for i := 0; b.Loop(); i++ {
				update(b, d, plugins.ServiceUpdate{Services: []*plugins.Service{service(10, targets[i%2:]...)}})
			}
		})
	}
}
