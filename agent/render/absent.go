package render

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/template/parse"

	"github.com/steppe-project/steppe/internal/seq"
)

// text/template has no hook for a missing map key, and its strict mode also fails tests. So the parser wraps each operand whose value can
// reach the output in a call that notes the items that it lacks. The end of an action then hands these notes to the output, or to the
// template's variable that takes the value.

// tests are the functions that ask about their arguments or choose among them, and so may be given an absent item.
var tests = strings.Fields(`not eq ne lt le gt ge len in contains containsAll containsAny containsNone containsNotAll regexMatch
	keyOrDefault envOrDefault keyExists nomadVarExists
	sprig_default sprig_coalesce sprig_empty sprig_ternary sprig_contains sprig_hasPrefix sprig_hasSuffix sprig_has sprig_hasKey`)

// maxItemsNamed limits how many of a variable's items a message lists.
const maxItemsNamed = 12

// follow instruments a pipeline whose value goes to the targets: variables, the dot of another template, or without any the output.
func follow(p *parse.PipeNode, targets ...string) {
	watch(p)
	p.Cmds = append(p.Cmds, command(p.Pos, "_put", literals(p.Pos, targets)...))
}

func literals(at parse.Pos, texts []string) []parse.Node {
	return seq.Map(texts, func(s string) parse.Node {
		return &parse.StringNode{NodeType: parse.NodeString, Pos: at, Text: s, Quoted: strconv.Quote(s)}
	})
}

func pipeline(at parse.Pos, commands ...*parse.CommandNode) *parse.PipeNode {
	return &parse.PipeNode{NodeType: parse.NodePipe, Pos: at, Cmds: commands}
}

// watch instruments the operands from which a pipeline's value is made: those after its last test.
func watch(p *parse.PipeNode) {
	for i, c := range slices.Backward(p.Cmds) {
		function, last := "", len(c.Args)-1
		if name, ok := c.Args[0].(*parse.IdentifierNode); ok {
			function = name.Ident
		}
		switch {
		case slices.Contains(tests, function):
			return
		case function == "or" || function == "and": // the last argument is evaluated only if it is the result
			if i == 0 {
				c.Args[last] = watched(c.Args[last])
			}
			return
		case function == "index" && i > 0: // make the piped key an argument
			c.Args = append(c.Args, pipeline(c.Pos, slices.Clone(p.Cmds[:i])...))
			p.Cmds, i = p.Cmds[i:], 0
		}
		for j, arg := range c.Args {
			c.Args[j] = watched(arg)
		}
		if function == "index" {
			p.Cmds = slices.Insert(p.Cmds, 1, afterIndex(c))
		}
		if i == 0 {
			return
		}
	}
}

// afterIndex returns a command that gets the arguments of a call of index once more. Hidden variables keep them from being evaluated twice.
func afterIndex(c *parse.CommandNode) *parse.CommandNode {
	var again []parse.Node
	for i, arg := range c.Args[1:] {
		v := &parse.VariableNode{NodeType: parse.NodeVariable, Pos: c.Pos, Ident: []string{fmt.Sprintf("$%d-%d", c.Pos, i)}}
		bound := pipeline(c.Pos, &parse.CommandNode{NodeType: parse.NodeCommand, Pos: c.Pos, Args: []parse.Node{arg}})
		bound.Decl = []*parse.VariableNode{v}
		c.Args[i+1], again = bound, append(again, v)
	}
	return command(c.Pos, "_index", again...)
}

// watched rewrites an operand such as $v.a.b to (_get "$v" $v "a" "b").a.b.
func watched(node parse.Node) parse.Node {
	at := node.Position()
	name, from, fields := "", node, []string(nil)
	switch n := node.(type) {
	case *parse.DotNode:
		name = "."
	case *parse.FieldNode:
		name, from, fields = ".", &parse.DotNode{NodeType: parse.NodeDot, Pos: at}, n.Ident
	case *parse.VariableNode:
		name, from, fields = n.Ident[0], &parse.VariableNode{NodeType: parse.NodeVariable, Pos: at, Ident: n.Ident[:1]}, n.Ident[1:]
	case *parse.ChainNode:
		from, fields = watched(n.Node), n.Field
	case *parse.PipeNode:
		watch(n)
		return n
	default:
		return node
	}
	get := pipeline(at, command(at, "_get", slices.Concat(literals(at, []string{name}), []parse.Node{from}, literals(at, fields))...))
	if len(fields) == 0 {
		return get
	}
	return &parse.ChainNode{NodeType: parse.NodeChain, Pos: at, Node: get, Field: fields}
}

// absences is what a rendering knows about absent items.
type absences struct {
	read    []readVariable
	pending []string           // those that the current action has used
	held    map[string]derived // by the name of the template's variable
}

type readVariable struct {
	path  string
	items map[string]string
}

// derived is a value that was made from absent items.
type derived struct {
	value any
	from  []string
}

// remember notes a variable that the template has read.
func (a *absences) remember(path string, items map[string]string) {
	if len(a.read) == 0 || a.read[len(a.read)-1].path != path {
		a.read = append(a.read, readVariable{path, items})
	}
}

func (r *run) get(name string, from any, fields ...string) any {
	// The value is compared, because another variable or dot may have taken the name since.
	if d, ok := r.absent.held[name]; ok && reflect.DeepEqual(d.value, from) {
		r.absent.pending = named(r.absent.pending, d.from...)
	}
	v := from
	for _, field := range fields {
		v = r.member(v, field)
	}
	return from
}

// member follows a field on the way to a variable's items. It returns nil for any other.
func (r *run) member(v any, field string) any {
	switch v := v.(type) {
	case *secret:
		if v != nil && field == "Data" {
			return v.Data
		}
	case parent:
		if field == "Items" {
			return v.Items
		}
	case items:
		switch field {
		case "Parent":
			return v.Parent()
		case "ItemsMap":
			return v
		case "Keys", "Values", "Tuples", "Metadata":
			return nil
		}
	}
	return r.entry(v, field)
}

// index gets the arguments of the function index, and then its result.
func (r *run) index(args ...any) any {
	last := len(args) - 1
	v := args[0]
	for i := 1; i < last; i++ {
		key, _ := args[i].(string)
		v = r.entry(v, key)
	}
	return args[last]
}

// entry returns a map's value. If there is none, and the map has a variable's items, it notes the item as absent.
func (r *run) entry(v any, key string) any {
	m := reflect.ValueOf(v)
	if r.in.ErrMissingKey != nil || m.Kind() != reflect.Map || m.Type().Key() != reflect.TypeFor[string]() {
		return nil
	}
	if value := m.MapIndex(reflect.ValueOf(key)); value.IsValid() {
		return value.Interface()
	}
	for _, from := range slices.Backward(r.absent.read) {
		r.step()
		if from.isIn(m) {
			has := strings.Join(seq.Abridge(seq.SortedKeys(from.items), maxItemsNamed), ", ")
			r.absent.pending = named(r.absent.pending, fmt.Sprintf("item %.100q of variable %s (it has: %s)", key, from.path, has))
			break
		}
	}
	return nil
}

// isIn reports whether a map has the variable's items. It goes by content, because functions hand out copies and merged maps.
func (v readVariable) isIn(m reflect.Value) bool {
	if own, ok := m.Interface().(items); ok {
		return len(own) == len(v.items) && (len(own) == 0 || own.Metadata().Path == v.path)
	}
	for key, want := range v.items {
		if got := m.MapIndex(reflect.ValueOf(key)); !got.IsValid() || got.Interface() != any(want) {
			return false
		}
	}
	return len(v.items) > 0
}

// put ends a pipeline. It gets the names of the targets, and then the value.
func (r *run) put(args ...any) any {
	targets, value := args[:len(args)-1], args[len(args)-1]
	if len(targets) == 0 {
		r.result.Missing = named(r.result.Missing, r.absent.pending...)
	}
	for _, name := range targets {
		if len(r.absent.pending) > 0 {
			seq.Put(&r.absent.held, name.(string), derived{value, r.absent.pending})
		} else {
			delete(r.absent.held, name.(string))
		}
	}
	r.absent.pending = nil
	return value
}
