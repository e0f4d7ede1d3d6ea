// Package render implements the language of template blocks: text/template with the functions of Nomad's templates. The CLI
// uses it to check templates, and nodes use it to render them.
//
// Invariants:
//
//   - A template sees only its Input and, by sockaddr, the machine's addresses. Lists are sorted.
//   - Output, memory, steps, nesting and time are bounded (limit.go). Values never change once
//     a template has them, so none contains itself.
//   - A function's error does not quote what it failed to parse, which may be a secret.
//
// Example:
//
//	t, err := render.Parse(`{{ key "config/web/port" }}`, "", "")
//	result, err := t.Render(input)
package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/template/parse"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/typo"
)

// rootName is the outermost template's name in the errors of text/template.
const rootName = "<template>"

// Template is a parsed text.
type Template struct {
	text, left, right string
	trees             map[string]*parse.Tree
	used              map[string]bool // the functions that the template calls
	nodes             int
}

// Error is a fault at a place in a template. Line and Column count from 1.
type Error struct {
	Line, Column  int
	Message, Hint string
	// Excerpt is the text from that place on.
	Excerpt string
}

// Error implements error. It omits the excerpt, because a template may come from a secret file.
func (e *Error) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("line %d, column %d: %s; %s", e.Line, e.Column, e.Message, e.Hint), "; ")
}

func (t *Template) fault(offset int, message, hint string) *Error {
	before := t.text[:offset]
	rest, _, _ := strings.Cut(t.text[offset:], "\n")
	return &Error{
		Line: 1 + strings.Count(before, "\n"), Column: 1 + utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:]),
		Message: message, Hint: hint, Excerpt: fmt.Sprintf("%.50s", rest),
	}
}

// Parse reads a template. Empty delimiters are {{ and }}. The error is an *Error.
func Parse(text, left, right string) (*Template, error) {
	return parseWith(text, left, right, new(run).functions())
}

func parseWith(text, left, right string, known functions) (t *Template, err error) {
	t = &Template{text: text, left: cmp.Or(left, "{{"), right: cmp.Or(right, "}}"), used: map[string]bool{}}
	if len(text) > MaxBytes || strings.Count(text, t.left) > maxActions {
		return nil, t.fault(0, fmt.Sprintf("a template has at most %d MiB and %d actions", MaxBytes>>20, maxActions), "use an artifact block for larger files")
	}
	if t.trees, err = t.parse(text); err != nil {
		return nil, t.locate(err)
	}
	for _, name := range seq.SortedKeys(t.trees) {
		root := t.trees[name].Root
		if err := t.visit(root, known, 0); err != nil {
			return nil, err
		}
		root.Nodes = slices.Concat([]parse.Node{action(root.Pos, "_enter")}, root.Nodes, []parse.Node{action(root.Pos, "_leave")})
	}
	return t, nil
}

func (t *Template) parse(text string) (map[string]*parse.Tree, error) {
	tree := parse.New(rootName)
	trees := map[string]*parse.Tree{}
	tree.Mode = parse.SkipFuncCheck
	_, err := tree.Parse(text, t.left, t.right, trees)
	return trees, err
}

const otherDelimiters = "if the braces are meant for another program, set left_delimiter and right_delimiter"

// locate finds the template action that caused a syntax error, since text/template reports only a line.
func (t *Template) locate(err error) *Error {
	_, message, _ := strings.Cut(strings.TrimPrefix(err.Error(), "template: "), ": ")
	message, _, _ = strings.Cut(message, " started at "+rootName)
	var starts, open []int
	parts := strings.Split(t.text, t.left)
	at := len(parts[0])
	for _, part := range parts[1:] {
		word := strings.TrimLeft(part, "- \t\r\n")
		switch word[:len(word)-len(strings.TrimLeft(word, "abcdefghijklmnopqrstuvwxyz"))] {
		case "if", "with", "range", "define", "block":
			open = append(open, at)
		case "end":
			open = open[:max(0, len(open)-1)]
		}
		starts, at = append(starts, at), at+len(t.left)+len(part)
	}
	if message == "unexpected EOF" && len(open) > 0 {
		return t.fault(open[len(open)-1], "this block has no end", "close it with "+t.left+" end "+t.right)
	}
	// Find the faulty action by binary search: it is at the end of the shortest prefix of the template that gives the same error.
	i, _ := slices.BinarySearchFunc(starts, err.Error(), func(end int, want string) int {
		if _, err := t.parse(t.text[:end]); err != nil && err.Error() == want {
			return 1
		}
		return -1
	})
	if i == 0 {
		return t.fault(0, message, "")
	}
	if i > 1 && !strings.Contains(parts[i-1], t.right) {
		return t.fault(starts[i-2], "unclosed action", "close it with "+t.right)
	}
	hint := ""
	if !strings.Contains(parts[i], t.right) {
		hint = "close the action with " + t.right
	} else if strings.HasPrefix(message, "bad character") {
		hint = `an item with such a name is read as index . "my-name"`
	} else if strings.HasPrefix(message, "undefined variable") {
		hint = otherDelimiters
	}
	return t.fault(starts[i-1], message, hint)
}

// visit checks the function calls below a parse tree node, and inserts calls that enforce the rendering's limits.
func (t *Template) visit(node parse.Node, known functions, depth int) *Error {
	t.nodes++
	if depth > maxSyntaxDepth || t.nodes > maxNodes {
		return t.fault(int(node.Position()), "the template is too long or nested too deeply", "split it")
	}
	for _, child := range children(node) {
		if err := t.visit(child, known, depth+1); err != nil {
			return err
		}
	}
	switch n := node.(type) {
	case *parse.IdentifierNode:
		t.used[n.Ident] = true
		if known[n.Ident] == nil && !slices.Contains(builtins, n.Ident) {
			return t.unknown(n, known)
		}
	case *parse.CommandNode:
		if name, ok := n.Args[0].(*parse.IdentifierNode); ok && name.Ident == "secret" && len(n.Args) > 1 {
			if path, ok := n.Args[1].(*parse.StringNode); ok {
				if err := static(path.Text, len(n.Args)-2); err != nil {
					return t.fault(int(n.Pos), err.Error(), "")
				}
			}
		}
	case *parse.RangeNode:
		n.List.Nodes = slices.Insert(n.List.Nodes, 0, action(n.Pos, "_step"))
	case *parse.ActionNode:
		noteEmpty(n.Pipe)
		follow(n.Pipe, seq.Map(n.Pipe.Decl, (*parse.VariableNode).String)...)
	case *parse.TemplateNode:
		if n.Pipe != nil {
			follow(n.Pipe, ".", "$")
		}
	}
	return nil
}

func children(node parse.Node) (out []parse.Node) {
	switch n := node.(type) {
	case *parse.ListNode:
		return n.Nodes
	case *parse.CommandNode:
		return n.Args
	case *parse.ActionNode:
		return append(out, n.Pipe)
	case *parse.ChainNode:
		return append(out, n.Node)
	case *parse.IfNode:
		return children(&n.BranchNode)
	case *parse.WithNode:
		return children(&n.BranchNode)
	case *parse.RangeNode:
		return children(&n.BranchNode)
	case *parse.BranchNode:
		out = append(out, n.Pipe, n.List)
		if n.ElseList != nil {
			out = append(out, n.ElseList)
		}
	case *parse.TemplateNode:
		if n.Pipe != nil {
			out = append(out, n.Pipe)
		}
	case *parse.PipeNode:
		for _, c := range n.Cmds {
			out = append(out, c)
		}
	}
	return out
}

// noteEmpty instruments a pipeline that prints a field, so that the rendering records if the field has no value.
func noteEmpty(p *parse.PipeNode) {
	first := p.Cmds[0]
	if kind := first.Args[0].Type(); len(p.Decl) > 0 || kind != parse.NodeField && kind != parse.NodeVariable || strings.Contains(p.String(), "sprig_default") {
		return
	}
	p.Cmds = slices.Insert(p.Cmds, 1, command(first.Pos, "_field", literals(first.Pos, []string{first.String()})...))
}

func command(at parse.Pos, function string, args ...parse.Node) *parse.CommandNode {
	return &parse.CommandNode{NodeType: parse.NodeCommand, Pos: at, Args: append([]parse.Node{parse.NewIdentifier(function).SetPos(at)}, args...)}
}

func action(at parse.Pos, function string) parse.Node {
	return &parse.ActionNode{NodeType: parse.NodeAction, Pos: at, Pipe: pipeline(at, command(at, function))}
}

// builtins are the functions of text/template that allocate nothing, and so need no replacement that enforces memory limits.
var builtins = []string{"and", "or", "not", "index", "slice"}

// refused maps unsupported functions of other template tools to advice on what to use instead.
var refused = map[string]string{
	"plugin writeToFile":              "a template cannot run programs, and writes only to its destination",
	"pkiCert caLeaf caRoots":          "Steppe issues no certificates to tasks: keep them in a variable",
	"connect":                         "use service",
	"node nodes datacenters peerings": `env "node.unique.name" and env "node.datacenter" describe the task's node`,
}

func (t *Template) unknown(n *parse.IdentifierNode, known functions) *Error {
	for names, instead := range refused {
		if slices.Contains(strings.Fields(names), n.Ident) {
			return t.fault(int(n.Pos), fmt.Sprintf("the function %q is not supported", n.Ident), instead)
		}
	}
	word := strings.ToLower(fmt.Sprintf("%.50s", n.Ident))
	hint := otherDelimiters
	if strings.HasPrefix(word, "sprig_") {
		hint = "the manual's page on templates lists the sprig_ functions"
	}
	names := slices.Concat(seq.SortedKeys(known), builtins, []string{"range", "with", "else", "end"})
	meant := cmp.Or(typo.Closest(word, names, 0), typo.Closest("sprig_"+word, names, 0), typo.Closest(word, names, min(2, len(word)/3)))
	if meant != "" {
		hint = fmt.Sprintf("did you mean %q?", meant)
	}
	return t.fault(int(n.Pos), fmt.Sprintf("unknown function %.50q", n.Ident), hint)
}
