package base

import (
	"bufio"
	"bytes"
	"cmp"
	"flag"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/internal/textfile"
)

// An outcome is what -json prints for a command that changes something, and so has no data of its own to print. It takes
// the place of standard output while the command runs.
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

// outcomeFlag gives -json to a command that neither has it nor says in foreigners why not.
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

// chooseJSON makes run -json mean the output, unless the input is JSON.
func (o *IO) chooseJSON(fs *flag.FlagSet, input string) {
	option := fs.Lookup("json").Value
	if option.String() == "true" && !o.mayBeJSON(input) {
		_ = option.Set("false") // that is a valid value
		o.wantsOutcome = !Given(fs, "output")
	}
}

// mayBeJSON looks at the beginning of a file or of standard input, without consuming it.
func (o *IO) mayBeJSON(path string) bool {
	in := bufio.NewReader(o.In)
	if path == "-" {
		o.In = in
	} else {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() {
			return err == nil && !info.IsDir() // a pipe can be read only once
		}
		f, err := os.Open(path)
		if err != nil {
			return true // the command reports it
		}
		defer f.Close()
		in.Reset(f)
	}
	head, _ := in.Peek(in.Size()) // the file may be shorter
	return textfile.IsJSON(textfile.Decode(bytes.Clone(head)))
}

// withOutcome calls run, reports its error, and prints one JSON object whether it has failed or not.
func (c *Command) withOutcome(o *IO, run func() error) int {
	stdout := &IO{Out: o.Out}
	r := &outcome{results: map[string][]any{}}
	o.outcome, o.Out = r, r
	o.outColor = false
	if o.Live { // the user may be asked to confirm what was printed
		o.Out = io.MultiWriter(r, o.Err)
	}
	err := run()
	code := c.report(o, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	object := map[string]any{"OK": code == ExitOK, "ExitCode": code}
	if err != nil && err.Error() != "" {
		object["Error"] = strings.TrimSpace(err.Error())
	}
	if text := strings.Trim(r.text.String(), "\n"); text != "" {
		object["Output"] = strings.Split(text, "\n")
	}
	for key, values := range r.results {
		object[key] = values
	}
	return cmp.Or(code, c.report(o, stdout.PrintJSON(object)))
}
