package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/steppe-project/steppe/internal/test/faults"
)

var (
	// pageBlock is a file that the reader is told to save, or a terminal session.
	pageBlock = regexp.MustCompile("(?ms)as `([\\w./]+)`:\n\n```\\w+\n(.*?)^```$|^```console\n(.*?)^```$")
	// varying is what differs between two runs: ids, times, addresses, versions, free memory, and which instance answers.
	varying = regexp.MustCompile(`\b[0-9a-f]{8}\b|\d+\.\d\ds|Up .*?(second|minute)s?|\d+\.\d+\.\d+[\w.+-]*(\]:\d+)?|to \d+ MB|\S+ ago|web\[\d\]`)
	// reading commands may be repeated, because routes and logs follow a job with a small delay.
	reading = regexp.MustCompile(`^(curl|steppe (ps|logs|node list|app status))\b`)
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

// cmdReadme runs the commands that the README gives for the second terminal. Each must succeed.
func cmdReadme(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 0, "readme")
	text, err := os.ReadFile("../../../README.md")
	ts.Check(err)
	commands := regexp.MustCompile(`(?m)^    ((?:steppe|curl) .*)`).FindAllStringSubmatch(string(text), -1)
	if len(commands) == 0 {
		ts.Fatalf("the README has no commands")
	}
	for _, m := range commands {
		if !succeeds(m[1], func() bool { return ts.Exec("sh", "-c", m[1]) == nil }) {
			ts.Fatalf("the README's command fails: %s", m[1])
		}
	}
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

// cmdPage follows a page of the manual as its reader would, and compares what each command prints with the page.
func cmdPage(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "page FILE")
	text, err := os.ReadFile(filepath.Join("../../../website/docs", args[0]))
	ts.Check(err)
	ran := 0
	for _, block := range pageBlock.FindAllStringSubmatch(string(text), -1) {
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
	if printed := strings.Count(string(text), "\n$ "); ran == 0 || ran != printed {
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
