package base

import (
	"bufio"
	"cmp"
	"flag"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/internal/textfile"
)

// An outcome is the JSON result that -json prints for a command that changes something instead of printing data. While the
// command runs, the outcome replaces standard output and captures what is written there.
type outcome struct {
	mu      sync.Mutex // an interrupted command may still write
	text    strings.Builder
	results map[string][]any
}

func (r *outcome) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(p)
}

// Result adds a value to the list that -json prints under the name key.
func (o *IO) Result(key string, value any) {
	if r := o.outcome; r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.results[key] = append(r.results[key], value)
	}
}

// JobResult adds a job that the command has changed to what -json prints. evalID may be empty.
func (o *IO) JobResult(id, namespace, evalID string) {
	o.Result("Jobs", map[string]string{"ID": id, "Namespace": namespace, "EvalID": evalID})
}

// outcomeFlag adds a -json option that prints the command's outcome. It skips commands that have their own -json, or that list
// it among their unsupported options (see foreigners).
func (c *Command) outcomeFlag(fs *flag.FlagSet, o *IO) {
	const usage = "Print the outcome as JSON."
	switch name := cmp.Or(c.Alias, c.Name); {
	case c.runsFile():
		fs.Lookup("json").Usage = usage + " With a file that is JSON, it only says that this is the API's form of a job; use -json-output then."
		fallthrough
	case name == "job validate":
		fs.BoolVar(&o.wantsOutcome, "json-output", false, "Print the outcome as JSON, whatever form the file has.")
	case fs.Lookup("json") == nil && !slices.ContainsFunc(c.foreigners(), func(f foreign) bool { return f.options == "json" }):
		fs.BoolVar(&o.wantsOutcome, "json", false, usage)
	}
}

// runsFile reports whether the command's -json may describe either its input or its output.
func (c *Command) runsFile() bool { return c.Name == "run" || c.Name == "job run" }

// chooseJSON decides whether the output is JSON. If a job file is JSON, -json describes that, and not the output.
func (c *Command) chooseJSON(fs *flag.FlagSet, o *IO, args []string) {
	isSet := func(name, value string) bool {
		return fs.Lookup(name) != nil && fs.Lookup(name).Value.String() == value
	}
	isOfOutput := isSet("json", "true")
	if isOfOutput && fs.Lookup("json-output") != nil {
		isOfOutput = cmp.Or(c.Alias, c.Name) != "job validate" && len(args) > 0 && !o.mayBeJSON(args[0])
	}
	if isOfOutput && c.runsFile() {
		_ = fs.Set("json", "false") // cannot fail for a boolean option
		o.wantsOutcome = !Given(fs, "output")
	}
	o.json.isWanted = isOfOutput || isSet("json-output", "true") || isSet("out", "json")
}

// mayBeJSON looks at the beginning of a file or of standard input, without consuming it.
func (o *IO) mayBeJSON(path string) bool {
	in := bufio.NewReader(o.In)
	if path == "-" {
		o.In = in
	} else {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			return err == nil && !info.IsDir() // a pipe can be read only once, so assume that it may be JSON
		}
		f, err := os.Open(path)
		if err != nil {
			return true // the command reports the error when it opens the file itself
		}
		defer f.Close()
		in.Reset(f)
	}
	head, _ := in.Peek(in.Size()) // error ignored: the file may be shorter than the buffer
	return textfile.IsJSON(textfile.Unchecked(head))
}

// withOutcome calls run, reports its error, and prints one JSON object whether it has failed or not.
func (c *Command) withOutcome(o *IO, run func() error) int {
	stdout := &IO{Out: o.Out}
	r := &outcome{results: map[string][]any{}}
	o.outcome, o.Out = r, r
	o.outColor = false
	if o.Live { // also show the output, because the user may be asked to confirm it
		o.Out = io.MultiWriter(r, o.Err)
	}
	err := run()
	code := c.report(o, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	object := endOf(code, err)
	if text := strings.Trim(r.text.String(), "\n"); text != "" {
		object["Output"] = strings.Split(text, "\n")
	}
	for key, values := range r.results {
		object[key] = values
	}
	return cmp.Or(code, c.report(o, stdout.PrintJSON(object)))
}
