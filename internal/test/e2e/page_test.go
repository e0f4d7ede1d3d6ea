package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
)

var (
	// pageBlock is a file that the reader is told to save, or a terminal session.
	pageBlock = regexp.MustCompile("(?ms)as `([\\w./]+)`:\n\n```\\w+\n(.*?)^```$|^```console\n(.*?)^```$")
	// varying is what differs between two runs: ids, times, addresses, versions, free memory, and which instance answers.
	varying = regexp.MustCompile(`\b[0-9a-f]{8}\b|\d+\.\d{2,3}s|Up .*?(second|minute)s?|\d+\.\d+\.\d+[\w.+-]*(\]:\d+)?|to \d+ MB|\S+ ago|web\[\d\]`)
	// reading commands may be repeated, because routes and logs follow a job with a small delay.
	reading = regexp.MustCompile(`^(curl|steppe (ps|logs|node list|app status|explain))\b`)
)

// cmdBusybox writes an image in which the guest program stands in for busybox's httpd.
func cmdBusybox(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "busybox ARCHIVE IMAGE")
	ts.Check(os.Symlink(guest(), ts.MkAbs("httpd")))
	ts.Check(faults.WriteImage(ts.MkAbs(args[0]), args[1], ts.MkAbs("httpd")))
}

// cmdCheckout copies an example to where a reader's checkout has it.
func cmdCheckout(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "checkout DIR")
	ts.Check(os.CopyFS(ts.MkAbs(args[0]), os.DirFS(filepath.Join("../../..", args[0]))))
}

// cmdReadme saves the README's files, and runs the commands that it gives for the second terminal. Each must succeed.
func cmdReadme(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 0, "readme")
	text, err := os.ReadFile("../../../README.md")
	ts.Check(err)
	for _, block := range pageBlock.FindAllStringSubmatch(string(text), -1) {
		ts.Check(os.WriteFile(ts.MkAbs(block[1]), []byte(block[2]), 0o600))
	}
	commands := regexp.MustCompile(`(?m)^    ((?:steppe|curl) .*)`).FindAllStringSubmatch(string(text), -1)
	if len(commands) == 0 {
		ts.Fatalf("the README has no commands")
	}
	for _, m := range commands {
		command := strings.ReplaceAll(m[1], api.DefaultAddress, ts.Getenv("STEPPE_ADDR")) // the script's agent has a port of its own
		if !succeeds(command, func() bool { return ts.Exec("sh", "-c", command) == nil }) {
			ts.Fatalf("the README's command fails: %s", m[1])
		}
	}
}

// cmdCluster does what make cluster does until the script ends, and gives the script the variables of a second terminal.
func cmdCluster(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 0, "cluster")
	settings := ts.MkAbs("cluster.env")
	var log output
	cmd := exec.Command(tier.Checkout("internal/tools/demo/cluster.sh"))
	cmd.Env = append(os.Environ(), "STEPPE_BIN="+faults.Binary, "CLUSTER_ENV="+settings)
	cmd.Stdout, cmd.Stderr = &log, &log
	ts.Check(cmd.Start())
	ts.Defer(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have failed already
		_ = cmd.Wait()                          // it exits with the code of an interruption
	})
	for range faults.Attempts(patience) {
		if _, err := os.Stat(settings); err != nil {
			continue
		}
		ts.Check(ts.Exec("sh", "-c", `. "$0" && env`, settings))
		for line := range strings.Lines(ts.ReadFile("stdout")) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			ts.Setenv(name, value)
		}
		return
	}
	ts.Fatalf("the cluster has not started:\n%s", log.tail())
}

// succeeds tries a command once, or again and again if it only reads.
func succeeds(command string, try func() bool) bool {
	if !reading.MatchString(command) {
		return try()
	}
	for range faults.Attempts(patience) {
		if try() {
			return true
		}
	}
	return false
}

// cmdPage follows a page of the manual as its reader would, and compares what each command prints with the page. With before or from,
// it follows only the part on that side of a heading.
func cmdPage(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "page FILE [before|from HEADING]")
	data, err := os.ReadFile(filepath.Join("../../../website/docs", args[0]))
	ts.Check(err)
	text := string(data)
	if len(args) == 3 {
		before, from, _ := strings.Cut(text, "\n## "+args[2]+"\n")
		text = map[string]string{"before": before, "from": from}[args[1]]
	}
	ran := 0
	for _, block := range pageBlock.FindAllStringSubmatch(text, -1) {
		if block[1] != "" {
			ts.Check(os.WriteFile(ts.MkAbs(block[1]), []byte(block[2]), 0o600))
			continue
		}
		for _, step := range strings.Split("\n"+block[3], "\n$ ")[1:] {
			command, want, _ := strings.Cut(step, "\n")
			runAsPrinted(ts, command, want)
			ran++
		}
	}
	if printed := strings.Count(text, "\n$ "); ran == 0 || ran != printed {
		ts.Fatalf("%d of the %d commands of %s are in console blocks", ran, printed, args[0])
	}
}

func runAsPrinted(ts *testscript.TestScript, command, want string) {
	asPrinted := func() bool {
		_ = ts.Exec("sh", "-c", "exec 2>&1; "+command) // some commands of a page are meant to fail
		return printsAs(ts.ReadFile("stdout"), want)
	}
	if !succeeds(command, asPrinted) {
		ts.Fatalf("$ %s\n%s\nbut the page has:\n%s", command, ts.ReadFile("stdout"), want)
	}
}

// printsAs compares output with a page's, in which a line "..." stands for any lines.
func printsAs(got, want string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(steady(want)), `\.\.\.`+"\n", `(.*\n)*`)
	return regexp.MustCompile(`\A` + pattern + `\z`).MatchString(steady(got))
}

// steady removes what may differ from the page, including the widths of columns.
func steady(output string) string {
	var b strings.Builder
	for line := range strings.Lines(output) {
		b.WriteString(varying.ReplaceAllString(strings.Join(strings.Fields(line), " "), "*") + "\n")
	}
	return b.String()
}

func TestOutputIsComparedWithThePage(t *testing.T) {
	const page = "   0.00s  Evaluation e18e10ea\n...\nJob runs: 2 of 2\n"
	for got, want := range map[string]bool{
		"0.31s Evaluation 0123abcd\nJob runs: 2 of 2\n":           true,
		"0.31s Evaluation 0123abcd\na\nb\nJob runs: 2 of 2\n":     true,
		"0.31s Evaluation 0123abcd\nJob runs: 1 of 2\n":           false,
		"0.31s Evaluation 0123abcd\nJob runs: 2 of 2\nError: x\n": false,
		"": false,
	} {
		if printsAs(got, page) != want {
			t.Errorf("%q: the match is not %v", got, want)
		}
	}
}
