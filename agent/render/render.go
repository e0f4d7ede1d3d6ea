package render

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/hashicorp/go-sockaddr"
	addresses "github.com/hashicorp/go-sockaddr/template"

	"github.com/steppe-project/steppe/model"
)

// Source provides the data that a template reads. An empty namespace means the task's own. An error means that the value is not
// available at present, and is added to Result.Missing.
type Source interface {
	// Variable returns a variable, or nil if it does not exist.
	Variable(namespace, path string) (*model.Variable, error)
	Variables(namespace, prefix string) ([]*model.Variable, error)
	// Instances returns the instances of a service. For an empty name, it returns one instance of each service.
	Instances(service string) ([]*model.ServiceRegistration, error)
	Env(name string) (string, bool)
	// File reads a file. Any error other than fs.ErrNotExist fails the rendering.
	File(path string) (string, error)
}

// Input is all that a rendering depends on.
type Input struct {
	Source
	Instance Instance
	Now      time.Time
	// ErrMissingKey is the template's option. If it is nil, an absent item of a variable that is printed is added to Result.Missing.
	// True makes any absent field an error.
	ErrMissingKey *bool
}

// Result is the outcome of rendering a template. Text is valid only if Missing is empty.
type Result struct {
	Text    string
	Missing []string
	// Empty lists the fields that the template printed although they had no value.
	Empty []string
}

// maxNamed limits the length of a Result's lists, which are shown in task events.
const maxNamed = 4

type functions = map[string]any

// run is one rendering.
type run struct {
	budget
	in      Input
	text    string
	set     *template.Template
	result  Result
	scratch map[string]any
	absent  absences
}

// Render executes the template. It continues after a missing value, so that all needed values are requested at once.
func (t *Template) Render(in Input) (Result, error) {
	r := &run{in: in, text: t.text, scratch: map[string]any{}, budget: budget{deadline: time.Now().Add(maxTime)}}
	r.set = r.bind(t, r.functions())
	text, err := r.execute(r.set, rootName, nil)
	r.result.Missing = named(r.result.Missing, r.absent.pending...) // those of an action that has failed
	if len(r.result.Missing) > 0 {
		return Result{Missing: r.result.Missing}, nil // report the missing values instead of any error, which they may have caused
	}
	r.result.Text = text
	return r.result, placed(err)
}

// oncePerPath has all reads of a variable share one copy, so that a template with a line for each item stays within its budget.
func oncePerPath(read func(...any) (any, error)) func(...any) (any, error) {
	known := map[string]any{}
	return func(args ...any) (value any, err error) {
		if len(args) != 1 {
			return read(args...)
		}
		path, isText := args[0].(string)
		if value, found := known[path]; found && isText {
			return value, nil
		}
		if value, err = read(args...); err == nil && isText {
			known[path] = value
		}
		return value, err
	}
}

// bind gives a template the functions that it uses.
func (r *run) bind(t *Template, known functions) *template.Template {
	bound := functions{"_step": r.step, "_enter": r.enter, "_leave": r.leave, "_field": r.field, "_get": r.get, "_index": r.index, "_put": r.put}
	for name := range t.used {
		if f := known[name]; f != nil {
			bound[name] = r.metered(f)
		}
	}
	if read, ok := bound["nomadVar"].(func(...any) (any, error)); ok {
		bound["nomadVar"] = oncePerPath(read)
	}
	set := template.New(rootName).Funcs(bound).Option("missingkey=zero")
	if strict := r.in.ErrMissingKey; strict != nil && *strict {
		set.Option("missingkey=error")
	}
	for name, tree := range t.trees {
		template.Must(set.AddParseTree(name, tree))
	}
	return set
}

func (r *run) execute(set *template.Template, name string, dot any) (string, error) {
	out := &output{budget: &r.budget}
	err := set.ExecuteTemplate(out, name, dot)
	return out.text.String(), err
}

// placed converts the innermost error of text/template to an *Error with its position.
func placed(err error) error {
	if err == nil {
		return nil
	}
	m := regexp.MustCompile(`(?s).*` + rootName + `:(\d+):(\d+): executing ".*?" at <.*?>: (?:error calling (?:_\w+: )?)?(.*)`).FindStringSubmatch(err.Error())
	if m == nil {
		return err
	}
	line, _ := strconv.Atoi(m[1])
	column, _ := strconv.Atoi(m[2])
	return &Error{Line: line, Column: column + 1, Message: m[3]}
}

// miss records a missing value. After the first, it records only names that appear literally in the template,
// because a computed name may be built from a missing value.
func (r *run) miss(name, format string, args ...any) {
	if len(r.result.Missing) == 0 || name != "" && strings.Contains(r.text, `"`+name+`"`) {
		r.result.Missing = named(r.result.Missing, fmt.Sprintf(format, args...))
	}
}

func named(list []string, names ...string) []string {
	for _, name := range names {
		if len(list) < maxNamed && !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	return list
}

func (r *run) field(name string, v any) any {
	if i, ok := v.(*item); v == nil || ok && i == nil {
		r.result.Empty = named(r.result.Empty, name)
	}
	return v
}

func (r *run) functions() functions {
	all := functions{
		"env": func(name string) string { v, _ := r.in.Env(name); return v },
		"envOrDefault": func(name, otherwise string) string {
			if v, ok := r.in.Env(name); ok {
				return v
			}
			return otherwise
		},
		"mustEnv": func(name string) (string, error) {
			if v, _ := r.in.Env(name); v != "" {
				return v, nil
			}
			return "", fmt.Errorf("the task has no variable %s", name)
		},
		"executeTemplate": func(name string, dot ...any) (string, error) { return r.execute(r.set, name, append(dot, nil)[0]) },
		"timestamp": func(layout ...string) string {
			return moment(r.in.Now.UnixNano()).Format(append(layout, time.RFC3339)[0])
		},
		"scratch":  func() scratch { return func() *run { return r } },
		"sockaddr": r.sockaddr,
	}
	for _, more := range []functions{printers(), r.variableFunctions(), r.fileFunctions(), r.serviceFunctions(),
		r.textFunctions(), dataFunctions(), numberFunctions(), r.sprig()} {
		maps.Copy(all, more)
	}
	return all
}

// sockaddr evaluates a go-sockaddr template under this rendering's resource limits.
func (r *run) sockaddr(words ...string) (string, error) {
	known := printers()
	for _, more := range []functions{addresses.SourceFuncs, addresses.SortFuncs, addresses.FilterFuncs, addresses.HelperFuncs} {
		maps.Copy(known, more)
	}
	t, err := parseWith("{{ "+strings.Join(words, " ")+" }}", "", "", known)
	if err != nil {
		return "", err
	}
	all, err := sockaddr.GetAllInterfaces()
	if err != nil {
		return "", err
	}
	text, err := r.execute(r.bind(t, known), rootName, all)
	return text, placed(err)
}

// moment is a time in Unix nanoseconds. Templates do not get a time.Time, because calls of its methods would bypass the
// resource limits of rendering.
type moment int64

func (m moment) Time() moment   { return m }
func (m moment) UTC() moment    { return m }
func (m moment) Unix() int64    { return int64(m) / int64(time.Second) }
func (m moment) String() string { return time.Unix(0, int64(m)).UTC().String() }

func (m moment) Format(layout string) string {
	if len(layout) > maxLayout {
		panic(errors.New("the layout is too long"))
	}
	if layout == "unix" {
		return strconv.FormatInt(m.Unix(), 10)
	}
	return time.Unix(0, int64(m)).UTC().Format(layout)
}
