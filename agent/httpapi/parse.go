package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/internal/watchdog"
)

// A job file is a program, and any caller with read access may send one to be evaluated. The evaluator enforces limits, but
// cannot interrupt a library function. So the file is evaluated in a separate process.
const (
	parserArg = "__parse"
	// maxParses is how many job file parser processes may run at once. A single caller may use only one.
	maxParses = 2
	// parseWait is how long a request waits until a parser process may start. Parsing an ordinary file takes 30 ms.
	parseWait = 10 * time.Second
	// parserLifetime is the time after which a parser process is killed, in case its own watchdog has failed.
	parserLifetime = time.Minute
)

// canStartParser is set if this program calls Main. A program that embeds the API without doing so evaluates job
// files in its own process.
var canStartParser bool

// parseRequest is the body of /v1/jobs/parse.
type parseRequest struct {
	JobHCL       string
	Variables    string
	Canonicalize bool
}

// parseOutcome is the output of the parser process.
type parseOutcome struct {
	Job   json.RawMessage `json:",omitempty"`
	Error string          `json:",omitempty"`
}

const parsedFileName = "job.hcl"

func (s *Server) parseJob(q *request) (any, error) {
	var body parseRequest
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if body.JobHCL == "" {
		return nil, bad("Job spec is empty")
	}
	release, err := q.takeTurn(s.parses, parseWait, "job files")
	if err != nil {
		return nil, err
	}
	defer release()
	if !canStartParser {
		return body.evaluate(nil)
	}
	return body.evaluateInChild(q.r.Context())
}

func (r *parseRequest) evaluate(calling func(string)) (json.RawMessage, error) {
	opts := jobspec.Options{Calling: calling}
	if r.Variables != "" {
		opts.VarFiles = []jobspec.Source{{Name: "variables", Data: []byte(r.Variables)}}
	}
	file, err := jobspec.Parse(parsedFileName, []byte(r.JobHCL), opts)
	if err != nil {
		return nil, bad("%s", err.Error())
	}
	if file.Job.Msgsize() > maxDecodedJobBytes {
		return nil, bad("%s: the job has more than %d MiB: split it", parsedFileName, maxDecodedJobBytes>>20)
	}
	var job any = file.Job
	if r.Canonicalize {
		file.Job.Canonicalize()
	} else if job, err = jobAsWritten(file); err != nil {
		return nil, err
	}
	return encodeUnescaped(job)
}

// encodeUnescaped encodes JSON without escaping < and &, like all API responses.
func encodeUnescaped(v any) ([]byte, error) {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return out.Bytes(), err
}

// evaluateInChild starts this program again to evaluate the file.
func (r *parseRequest) evaluateInChild(ctx context.Context) (json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, parserLifetime)
	defer cancel()
	var outcome parseOutcome
	if err := runChild(childCommand(ctx, parserArg), parsedFileName, r, &outcome); err != nil {
		return nil, err
	}
	if outcome.Error != "" {
		return nil, bad("%s", outcome.Error)
	}
	return outcome.Job, nil
}

// childCommand returns the command that starts this program again, without the agent's environment.
func childCommand(ctx context.Context, arg string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", arg)
	cmd.Env = []string{"GOMAXPROCS=2"} // few threads, because their stacks use up address space
	return cmd
}

// runChild gives a process its input as JSON, and decodes its output. name identifies the input in errors.
func runChild(cmd *exec.Cmd, name string, in, out any) error {
	input, err := json.Marshal(in)
	if err != nil {
		return err
	}
	cmd.Stdin = bytes.NewReader(input)
	output, err := cmd.Output()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && bytes.Contains(exit.Stderr, []byte("memory")):
		return watchdog.OutOfMemory(name)
	case exit != nil:
		return bad("%s: too much to evaluate: its process was ended (%v); look for large values and loops", name, err)
	case err != nil:
		return fmt.Errorf("start the process that evaluates %s: %w", name, err)
	}
	if err := json.Unmarshal(output, out); err != nil {
		return fmt.Errorf("read the result for %s: %w", name, err)
	}
	return nil
}

// Main evaluates a job file if this process was started for that. Call it first in main.
func Main(args []string) (handled bool) {
	if len(args) < 2 || args[1] != parserArg {
		canStartParser = true
		return false
	}
	watchdog.LimitProcess(2 * parserLifetime)
	var outcome parseOutcome
	var request parseRequest
	err := json.NewDecoder(os.Stdin).Decode(&request)
	if err == nil {
		timeLimit := watchdog.JobFileTime(len(request.JobHCL))
		outcome.Job, err = watchdog.Run(parsedFileName, timeLimit, func(clock *watchdog.Clock) (json.RawMessage, error) { return request.evaluate(clock.At) })
	}
	if err != nil {
		outcome.Error = err.Error()
	}
	output, _ := encodeUnescaped(outcome) // the agent treats missing output as an error
	_, _ = os.Stdout.Write(output)
	return true
}
