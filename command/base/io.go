package base

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"text/template"

	"github.com/mattn/go-isatty"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// IO holds a command's standard streams and its API client.
type IO struct {
	In io.Reader
	// Out and Err pass through a Filter if they are terminals; see Raw.
	Out, Err io.Writer
	// Client calls the agent; nil for offline commands.
	Client *api.Client
	// Live is true if stderr is a terminal that can be redrawn.
	Live bool
	// OnlyLocal is true if Client uses the local agent's socket, which knows only about this machine.
	OnlyLocal bool
	// ContextName is the context that the command uses, or "".
	ContextName string
	// Tunnel is nil unless that context goes through SSH. An address of this machine then does not mean this machine.
	Tunnel *ssh.Tunnel
	// WaitsForWatch is true if a release is to be followed until it can no longer be taken back.
	WaitsForWatch bool

	wantsOutcome        bool
	outcome             *outcome // nil without -json
	json                *jsonOutput
	noColor, forceColor bool
	outColor, errColor  bool
	client              api.Config
	reason              *flag.Flag // the command's own option for a reason, or nil
	// trouble is the first text that NoteTrouble has got.
	trouble string
}

// Colours of Paint.
const (
	Bold   = "1"
	Red    = "31"
	Green  = "32"
	Yellow = "33"
)

func (o *IO) terminal() {
	o.Live = isTerminal(o.Err)
	color := !o.noColor && os.Getenv("NO_COLOR")+os.Getenv("NOMAD_CLI_NO_COLOR") == ""
	o.errColor, o.outColor = color && o.Live, color && isTerminal(o.Out)
	if o.forceColor && !o.noColor {
		o.errColor, o.outColor = true, true
	}
}

// Terminal returns the file of a stream that is a terminal, and nil for any other stream.
func Terminal(stream any) *os.File {
	if t, ok := stream.(*safeTerminal); ok {
		return t.file
	}
	if f, ok := stream.(*os.File); ok && isatty.IsTerminal(f.Fd()) {
		return f
	}
	return nil
}

// isTerminal reports whether w is a terminal that understands escape sequences.
func isTerminal(w io.Writer) bool { return Terminal(w) != nil && os.Getenv("TERM") != "dumb" }

// Say writes a line for the user to stderr.
func (o *IO) Say(format string, args ...any) { fmt.Fprintf(o.Err, format+"\n", args...) }

// Print writes a line of data to stdout.
func (o *IO) Print(format string, args ...any) { fmt.Fprintf(o.Out, format+"\n", args...) }

// Paint colours text for stderr, if colour is enabled there.
func (o *IO) Paint(color, text string) string {
	if !o.errColor || color == "" {
		return text
	}
	return paint(color, text)
}

func paint(color, text string) string { return "\x1b[" + color + "m" + text + "\x1b[0m" }

// Data prints v as JSON or through a template, if the options ask for that. If it returns false, the command
// should print its usual output.
func (o *IO) Data(opts DataOptions, v any) (bool, error) {
	switch {
	case opts.JSON && opts.Template != "":
		return true, model.Errorf(model.CodeInvalid, "-json and -t exclude each other")
	case opts.JSON:
		return true, o.PrintJSON(v)
	case opts.Template != "":
		t, err := template.New("-t").Parse(opts.Template)
		if err != nil {
			return true, model.Errorf(model.CodeInvalid, "template: %w", err)
		}
		if err := t.Execute(o.Out, v); err != nil {
			return true, model.Errorf(model.CodeInvalid, "template: %w", err)
		}
		if !strings.HasSuffix(opts.Template, "\n") {
			_, err = fmt.Fprintln(o.Out)
		}
		return true, err
	}
	return false, nil
}

// PrintJSON writes v as data.
func (o *IO) PrintJSON(v any) error {
	if o.json != nil {
		o.json.isPrinted.Store(true)
	}
	enc := json.NewEncoder(o.Out)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "    ")
	return enc.Encode(v)
}

// Table prints rows under a header as data, columns aligned.
func (o *IO) Table(header []string, rows [][]string) { WriteTable(o.Out, header, rows) }

// TableOr prints a table. If there are no rows, it prints the text empty instead, unless that is "".
func (o *IO) TableOr(empty string, header []string, rows [][]string) {
	if len(rows) == 0 && empty != "" {
		o.Print("%s", empty)
		return
	}
	o.Table(header, rows)
}

// Section prints a table under a title, or nothing if there are no rows.
func (o *IO) Section(title string, header []string, rows [][]string) {
	if len(rows) > 0 {
		o.Title(title)
		o.Table(header, rows)
	}
}

// Rows makes a table row of each item.
func Rows[T any](items []T, row func(T) []string) [][]string { return seq.Map(items, row) }

// WriteTable prints rows under a header (nil: none), columns aligned.
func WriteTable(w io.Writer, header []string, rows [][]string) {
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	if header != nil {
		fmt.Fprintln(t, strings.Join(header, "\t"))
	}
	for _, r := range rows {
		for i := range r {
			r[i] = Clean(r[i])
		}
		fmt.Fprintln(t, strings.Join(r, "\t"))
	}
	_ = t.Flush() // the writer's error shows at the next write
}

// Fields prints names and values, one a line.
func (o *IO) Fields(pairs ...string) {
	width := 0
	for i := 0; i < len(pairs); i += 2 {
		width = max(width, len(pairs[i]))
	}
	for i := 0; i+1 < len(pairs); i += 2 {
		o.Print("%-*s = %s", width, pairs[i], Clean(pairs[i+1]))
	}
}

// Title prints a heading.
func (o *IO) Title(text string) {
	text = Clean(text)
	if o.outColor {
		text = paint(Bold, text)
	}
	o.Print("\n%s", text)
}
