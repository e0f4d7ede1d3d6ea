package pastlogs

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/logsearch"
)

// processorTime returns the time of this process, or of the children that have ended.
func processorTime(who int) time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(who, &usage) // the arguments are valid
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkSearch searches 100 MB of a web server's log in an archive, in turns with zstdgrep on a file that zstd has compressed.
func BenchmarkSearch(b *testing.B) {
	dice := rand.New(rand.NewPCG(1, 0))
	var lines []line
	var text bytes.Buffer
	for at := time.Duration(0); text.Len() < 100e6; at += time.Duration(1e6 + dice.IntN(1e7)) {
		outcome := "level=info status=200 msg=served"
		if dice.IntN(2000) == 0 {
			outcome = fmt.Sprintf("level=error status=50%d msg=\"upstream %s\"", dice.IntN(5), []string{"timeout", "refused"}[dice.IntN(2)])
		}
		lines = append(lines, line{at, fmt.Sprintf("%s %s path=/api/%s/%d client=10.0.%d.%d took=%dms request=%08x",
			epoch.Add(at).UTC().Format("2006-01-02T15:04:05.000Z"), outcome, []string{"orders", "users", "cart"}[dice.IntN(3)],
			dice.IntN(10_000), dice.IntN(4), dice.IntN(256), dice.IntN(1001), dice.Uint32())})
		text.WriteString(lines[len(lines)-1].text + "\n")
	}
	n := newNode(b, 1<<30)
	must(b, n.Keep(b.Context(), n.instance("default", "web", 10<<20, lines...)))
	file := filepath.Join(b.TempDir(), "log.zst")
	compress := exec.Command("zstd", "-q", "-o", file)
	compress.Stdin = &text
	must(b, compress.Run())
	lines, text = nil, bytes.Buffer{}
	for _, c := range []struct{ name, pattern string }{
		{"literal", "timeout"}, {"expression", "status=5[0-9]{2} .*(timeout|refused)"}, {"classes", "[0-9]{4}[m-n][r-s] "},
	} {
		b.Run(c.name, func(b *testing.B) {
			var ours, theirs time.Duration
			for b.Loop() {
				began := processorTime(syscall.RUSAGE_SELF)
				found, _ := n.ask(msg.NodeLogSearchRequest{Namespace: "default", Query: logsearch.Query{Name: "web", Grep: c.pattern}})
				ours += processorTime(syscall.RUSAGE_SELF) - began

				began = processorTime(syscall.RUSAGE_CHILDREN)
				out, err := exec.Command("env", "LC_ALL=C", "zstdgrep", "-E", c.pattern, file).Output()
				theirs += processorTime(syscall.RUSAGE_CHILDREN) - began
				if want := bytes.Count(out, []byte("\n")); err != nil || len(found) != want {
					b.Fatalf("%d lines, and zstdgrep has %d: %v", len(found), want, err)
				}
			}
			b.ReportMetric(ours.Seconds()*1000/float64(b.N), "ms/steppe")
			b.ReportMetric(theirs.Seconds()*1000/float64(b.N), "ms/zstdgrep")
			b.ReportMetric(float64(theirs)/float64(ours), "times")
		})
	}
}
