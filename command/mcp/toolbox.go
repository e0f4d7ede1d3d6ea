package mcp

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/google/jsonschema-go/jsonschema"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// toolbox adds tools to a server.
type toolbox struct {
	server   *sdk.Server
	commands *commands
	answers  answers
}

// tool describes a tool that runs commands.
type tool struct {
	name, about string
	// fromEnd is set if the end of a long answer matters most.
	writes, fromEnd bool
	// onlyAdds is set if the tool replaces and deletes nothing, and runsCode if it starts code that may reach the outside.
	onlyAdds, runsCode bool
	// quotes is set if the answer is an app's own output, unless the command fails.
	quotes bool
}

// Scope is the part of the input that all tools with commands have.
type Scope struct {
	Namespace string `json:"namespace,omitempty" jsonschema:"Only for another namespace than the usual one, such as a fork's."`
}

func (s Scope) namespace() string { return s.Namespace }

// add adds a tool that runs the commands that plan returns, until one fails.
func add[In interface{ namespace() string }](t *toolbox, d tool, plan func(In) ([]*line, error)) {
	// By the protocol, only a tool that just adds is not destructive. That its change can be undone makes no difference.
	hints := &sdk.ToolAnnotations{ReadOnlyHint: !d.writes, DestructiveHint: new(d.writes && !d.onlyAdds), OpenWorldHint: new(d.runsCode)}
	handle := func(ctx context.Context, req *sdk.CallToolRequest, in In) (*sdk.CallToolResult, any, error) {
		lines, err := plan(in)
		if err != nil {
			return nil, nil, err
		}
		if err := checkToken(ctx, t.commands.client); err != nil {
			return nil, nil, err
		}
		out, ok := &output{progress: t.progress(ctx, req)}, true
		for i := 0; ok && i < len(lines); i++ {
			if i > 0 {
				out.text = append(out.text, '\n')
			}
			if ok, err = t.commands.run(ctx, lines[i].with("namespace", in.namespace()), out); err != nil {
				return nil, nil, err
			}
		}
		text := cmp.Or(strings.TrimSpace(t.redact(out.String())), "There is no output.")
		if !d.quotes || !ok {
			text = adviseTools(text)
		}
		return result(t.answers.add(text, d.fromEnd), !ok), nil, nil
	}
	sdk.AddTool(t.server, &sdk.Tool{Name: d.name, Description: d.about, Annotations: hints, InputSchema: schemaOf[In]()}, handle)
}

// schemaOf describes an input with one type for each field. The library would add null to some, which several clients do not take.
func schemaOf[In any]() *jsonschema.Schema {
	schema, err := jsonschema.For[In](nil)
	if err != nil {
		panic(err) // the inputs are plain structs, and a test makes every tool
	}
	for _, field := range schema.Properties {
		if n := len(field.Types); n > 0 {
			field.Type, field.Types = field.Types[n-1], nil
		}
	}
	return schema
}

func one(l *line) ([]*line, error) { return []*line{l}, nil }

func result(text string, failed bool) *sdk.CallToolResult {
	return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: text}}, IsError: failed}
}

func (t *toolbox) redact(text string) string { return redact(text, t.commands.client.Config().Token) }

// progress returns a function that tells the client of a line, at most once a second, which also keeps it waiting for a long build.
func (t *toolbox) progress(ctx context.Context, req *sdk.CallToolRequest) func(string) {
	token := req.Params.GetProgressToken()
	if token == nil {
		return nil
	}
	sent, last := 0.0, time.Now()
	return func(text string) {
		if time.Since(last) < time.Second {
			return
		}
		sent, last = sent+1, time.Now()
		note := &sdk.ProgressNotificationParams{ProgressToken: token, Progress: sent, Message: split(t.redact(text))[0]}
		_ = req.Session.NotifyProgress(ctx, note) // a client that has gone cancels ctx
	}
}

type moreInput struct {
	Answer int `json:"answer" jsonschema:"The number at the end of a long answer."`
	Page   int `json:"page" jsonschema:"The page, from 1."`
}

func (t *toolbox) addMore() {
	more := &sdk.Tool{Name: "more", Description: "Read another page of a long answer.", Annotations: &sdk.ToolAnnotations{ReadOnlyHint: true}}
	sdk.AddTool(t.server, more, func(_ context.Context, _ *sdk.CallToolRequest, in moreInput) (*sdk.CallToolResult, any, error) {
		text, err := t.answers.page(in.Answer, in.Page)
		return result(text, false), nil, err
	})
}
