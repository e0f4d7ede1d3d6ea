package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/steppe-project/steppe/internal/test/dbimages"
)

func (f *forked) agentToken() string {
	words := strings.Fields(f.cli("mcp", "token"))
	return words[len(words)-1]
}

// codingAgent breaks and repairs the app through steppe mcp.
func (f *forked) codingAgent(shop string) {
	a := f.nodes[0]
	f.prints(false, "mcp", "a token of its own")
	file := filepath.Join(f.dir, "agent.token")
	f.must(os.WriteFile(file, []byte(a.API.Config().Token), 0o600))
	f.prints(false, "mcp -token-file "+file, "may do what cannot be undone")
	token := f.agentToken()

	server := a.command(false, "mcp")
	server.Dir, server.Stderr = filepath.Join(f.dir, "project"), os.Stderr
	server.Env = append(append(os.Environ(), "STEPPE_ADDR="+a.URL(), "STEPPE_MCP_TOKEN="+token), a.Env...)
	session := must(sdk.NewClient(&sdk.Implementation{Name: "test"}, nil).Connect(f.t.Context(), &sdk.CommandTransport{Command: server}, nil))
	defer session.Close()
	type args = map[string]any
	call := func(tool string, in args, succeeds bool, want string) {
		f.t.Helper()
		out := must(session.CallTool(f.t.Context(), &sdk.CallToolParams{Name: tool, Arguments: in}))
		text := out.Content[0].(*sdk.TextContent).Text
		if out.IsError == succeeds || !strings.Contains(text, want) || strings.Contains(text, "production-key") {
			f.t.Errorf("%s %v, which is to say %q, fails: %v\n%s", tool, in, want, out.IsError, text)
		}
	}
	call("status", args{}, true, "shop")
	call("settings", args{"app": "shop/web"}, true, "STRIPE_KEY")
	call("status", args{"app": "-token=" + a.API.Config().Token}, false, "")
	call("deploy", args{"path": ".."}, false, "is outside")
	call("set_env", args{"app": "shop/web", "set": args{"MODE": "broken"}}, false, "the MODE broken is not known")
	call("logs", args{"app": "shop"}, true, "the MODE broken is not known")
	call("timeline", args{"app": "shop"}, true, "agent")
	call("explain", args{"target": "shop"}, true, "the MODE broken is not known")
	f.project(countOrders, "true")
	call("deploy", args{"rehearse": true}, true, "The rehearsal has passed")
	f.answers(shop, "5")
	call("rollback", args{"app": "shop"}, true, "")
	f.answers(shop, "0")
	compose := fmt.Appendf(nil, "{name: mailer, services: {web: {image: %q, environment: {%s: %q, SMTP_PASSWORD: abcDEF123456}}}}", ordersImage, Mark, f.tag)
	f.must(os.WriteFile(filepath.Join(server.Dir, "mailer.yaml"), compose, 0o600))
	call("deploy", args{"path": "mailer.yaml"}, true, "")
	built := filepath.Join(server.Dir, "built")
	f.must(os.Mkdir(built, 0o700))
	f.must(os.WriteFile(filepath.Join(built, "Dockerfile"), fmt.Appendf(nil, "FROM %s\nENV %s=%s\n", ordersImage, Mark, f.tag), 0o600))
	call("deploy", args{"path": "built"}, true, "is live")
	call("fork", args{"app": "shop", "name": "mine"}, true, "refuses the fork's host name")
	call("status", args{"app": "shop", "namespace": "fork-mine--shop"}, true, "shop-db")
	call("fork", args{"app": "shop", "name": "mine", "action": "delete"}, true, "deleted")
	call("undo", args{}, true, "")
	for _, command := range []string{"job stop -yes shop-db", "db shell shop-db", "app delete -yes shop", "fork -allow internet shop"} {
		f.prints(false, command+" -token "+token, "Permission denied")
	}
}

// agentsDatabase leaves a volume in the trash.
func (f *forked) agentsDatabase() {
	f.cli("db", "create", "postgres", "-token", f.agentToken(), "-name", "extra", "-image", dbimages.Name("postgres"))
	f.cli("db", "delete", "extra")
	if out := f.cli("db", "list"); strings.Contains(out, "extra") {
		f.t.Errorf("the agent's database stays:\n%s", out)
	}
}
