// Package envfile is the one reader of env files. Its errors never quote a file, which may hold secrets.
package envfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
)

// MaxGrowth bounds the bytes that ${NAME} adds to a file. Nested references can double a value with each line.
const MaxGrowth = 16 << 20

const (
	// MaxBytes limits every env file.
	MaxBytes = 256 << 10
	// maxDollars bounds the time that the dialect Strict takes, because servers read it.
	maxDollars = 500
)

// Dialect says what the lines of a file mean.
type Dialect int

const (
	// Strict is for Steppe's own options. It has Compose's syntax, but a file may refer only to its own earlier lines, and what
	// Compose would leave out or cut at a dollar sign is refused.
	Strict Dialect = iota
	// Compose is for the files of a Compose project, in which a $NAME that is not set is empty.
	Compose
	// Literal is the format of docker run and of Compose's format: raw. A value is the rest of its line, and a name alone takes
	// its known value.
	Literal
)

// File is an env file that has been read.
type File struct {
	Text   []byte
	Values map[string]string
	// Unset has the numbers of the lines with a $NAME that is not set. Only the dialect Compose has any.
	Unset []int
}

var errTooLarge = fmt.Errorf("as a whole: it has more than %d KiB, the limit of env files", MaxBytes>>10)

// ErrEmpty says that a file of the dialect Strict sets nothing.
var ErrEmpty = errors.New("as a whole: it has none of the lines NAME=value")

// ErrGrowth says that a file has passed MaxGrowth.
var ErrGrowth = fmt.Errorf("${...} adds more than %d MiB of text: look for values that are built from one another", MaxGrowth>>20)

const notAssignment = "the line is not NAME=value, or a quote before it is not closed"

var (
	reference  = lazy.Regexp(`\$\{?(\w+)`)
	assignment = lazy.Regexp(`^\s*(?:export\s+)?([^=:#]*?)\s*([=:]|$)`)
)

// Error is a mistake at a line.
type Error struct {
	Line int
	Text string
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Text) }

// Parse reads a file. known has the variables that are set outside of it.
func Parse(data []byte, dialect Dialect, known map[string]string) (*File, error) {
	if len(data) > MaxBytes {
		return nil, errTooLarge
	}
	lines, err := linesOf(data)
	if err != nil {
		return nil, err
	}
	file := &File{Text: data}
	switch dialect {
	case Strict:
		file.Values, err = parseStrict(lines)
	case Compose:
		file.Values, file.Unset, err = parseCompose(lines, known)
	case Literal:
		file.Values = parseLiteral(lines, known)
	}
	if err != nil {
		return nil, err
	}
	return file, nil
}

// linesOf decodes a file, and refuses one that is not text.
func linesOf(data []byte) ([]string, error) {
	text, err := textfile.Decode("", data)
	if bad, ok := errors.AsType[*textfile.Error](err); ok {
		return nil, &Error{bad.Line, bad.Text}
	}
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		if strings.Contains(line, "\r") {
			return nil, &Error{i + 1, "the line has a carriage return: save the file with Unix or Windows line ends"}
		}
	}
	return lines, nil
}

func parseLiteral(lines []string, known map[string]string) map[string]string {
	values := map[string]string{}
	for _, line := range lines {
		if key, value, ok := strings.Cut(strings.TrimLeft(line, " \t"), "="); ok && !strings.HasPrefix(key, "#") {
			values[key] = value
		} else if value, ok := known[key]; ok {
			values[key] = value
		}
	}
	return values
}

func parseCompose(lines []string, known map[string]string) (values map[string]string, unset []int, err error) {
	missing := map[string]bool{}
	values, err = parse(lines, known, func(name string) (string, bool) {
		value, ok := known[name]
		missing[name] = !ok
		return value, ok
	})
	for name, absent := range missing {
		if _, set := values[name]; absent && !set && firstUse(lines, name) > 0 {
			unset = append(unset, firstUse(lines, name))
		}
	}
	slices.Sort(unset)
	return values, unset, err
}

func parseStrict(lines []string) (map[string]string, error) {
	if strings.Count(strings.Join(lines, ""), "$") > maxDollars {
		return nil, fmt.Errorf("as a whole: it has more than %d dollar signs, so divide it", maxDollars)
	}
	assigned, bare := map[string]int{}, map[string]int{} // the first line of each name
	for i, line := range slices.Backward(lines) {
		if m := assignment().FindStringSubmatch(line); m != nil && m[2] != "" {
			assigned[m[1]] = i + 1
		} else if m != nil {
			bare[m[1]] = i + 1
		}
	}
	var fault error
	values, err := parse(lines, nil, func(name string) (string, bool) {
		switch used := firstUse(lines, name); {
		case fault != nil:
		case bare[name] > 0:
			fault = &Error{bare[name], notAssignment}
		case assigned[name] > 0 && (used == 0 || assigned[name] < used):
			return "", false // the parser has it
		case used > 0:
			fault = &Error{used, "it has a $NAME that no earlier line sets: put a value with $ in single quotes"}
		}
		return "", true // otherwise the parser logs the name, which may be a part of a password
	})
	if _, nameless := values[""]; nameless && fault == nil {
		fault = &Error{assigned[""], notAssignment}
	}
	switch {
	case fault != nil:
		return nil, fault
	case err == nil && len(values) == 0:
		return nil, ErrEmpty
	}
	return values, err
}

// firstUse returns the number of the first line that refers to a variable without a default, or 0.
func firstUse(lines []string, name string) int {
	return 1 + slices.IndexFunc(lines, func(l string) bool {
		return (strings.Contains(l, "$"+name) || strings.Contains(l, "${"+name+"}")) && !strings.HasPrefix(strings.TrimSpace(l), "#")
	})
}

func parse(lines []string, known map[string]string, lookUp dotenv.LookupFn) (map[string]string, error) {
	if err := checkGrowth(lines, known); err != nil {
		return nil, err
	}
	values, err := dotenv.UnmarshalWithLookup(strings.Join(lines, "\n")+"\n", lookUp)
	if err == nil {
		return values, nil
	}
	line := 1
	if _, err := fmt.Sscanf(err.Error(), "line %d", &line); err != nil {
		return nil, &Error{1, "a ${...} in the file is malformed, or required and not set: put literal values in single quotes"}
	}
	return nil, &Error{min(line, len(lines)), notAssignment}
}

// checkGrowth computes how long an env file's values will be after interpolation, so that oversized ones are refused before
// compose-go builds them.
func checkGrowth(lines []string, known map[string]string) error {
	lengths := map[string]int{}
	growth := 0
	key := ""
	for i, line := range lines {
		// A line that sets nothing continues the value before it.
		length := lengths[key]
		if at := strings.IndexAny(line, "=:"); at >= 0 {
			key = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line[:at]), "export "))
			length = 0
		}
		length += len(line)
		for _, match := range reference().FindAllStringSubmatch(line, -1) {
			added := max(lengths[match[1]], len(known[match[1]]))
			length += added
			growth += added
			if growth > MaxGrowth {
				return &Error{i + 1, ErrGrowth.Error()}
			}
		}
		lengths[key] = length
	}
	return nil
}
