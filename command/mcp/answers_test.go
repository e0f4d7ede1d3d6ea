package mcp

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/website"
)

func TestRedact(t *testing.T) {
	for text, want := range map[string]string{
		"connecting to postgres://shop:s3cr3t@db:5432/shop":                   "connecting to postgres://shop:[hidden]@db:5432/shop",
		"charging with sk_" + "live_0123456789abcdefgh":                       "charging with [hidden]",
		"redis://:hunter2@cache":                                              "redis://:[hidden]@cache",
		"STRIPE_KEY=sk_live_123456 PORT=8080":                                 "STRIPE_KEY=[hidden] PORT=8080",
		`{"password": "correct-horse", "user": "shop"}`:                       `{"password": "[hidden]", "user": "shop"}`,
		"DB_PASS=swordfish MYSQL_PWD=swordfish":                               "DB_PASS=[hidden] MYSQL_PWD=[hidden]",
		"REDISCLI_AUTH=swordfish TOKEN_TTL=604800 PWD=/srv/shop":              "REDISCLI_AUTH=[hidden] TOKEN_TTL=604800 PWD=/srv/shop",
		"next=/login?apiKey=abcdef123":                                        "next=/login?apiKey=[hidden]",
		"GET /?token=abcdef123&page=2":                                        "GET /?token=[hidden]&page=2",
		"Authorization: Bearer abc.def.ghi":                                   "Authorization: Bearer [hidden]",
		"a\n-----BEGIN EC PRIVATE KEY-----\nxx\n-----END EC PRIVATE KEY-----": "a\n[hidden]",
		"uses \x1b[31mown-\x00token":                                          "uses [hidden]",
		"SyntaxError: Unexpected token: identifier":                           "SyntaxError: Unexpected token: identifier",
		"KeyError: 'SECRET_KEY' at https://example.com:8443/a@b":              "KeyError: 'SECRET_KEY' at https://example.com:8443/a@b",
	} {
		if got := redact(text, "own-token"); got != want {
			t.Errorf("redact(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestLongAnswersArePaged(t *testing.T) {
	text := "first\n" + strings.Repeat("a line\n", 3000) + strings.Repeat("€", 9000) + "\nlast"
	pages := split(text)
	if strings.Join(pages, "") != text || slices.ContainsFunc(pages, func(p string) bool { return len(p) > pageBytes || !utf8.ValidString(p) }) {
		t.Fatal("the pages are not the text, or are too long, or cut a character")
	}
	var a answers
	if got := a.add(text, false); !strings.HasPrefix(got, "first") || !strings.Contains(got, fmt.Sprint("Page 1 of ", len(pages))) {
		t.Errorf("the first page is %.20q", got)
	}
	if got := a.add(text, true); !strings.Contains(got, "last") || !strings.Contains(got, "answer=2") {
		t.Errorf("the end is %.20q", got)
	}
	if got, err := a.page(1, 2); err != nil || !strings.HasPrefix(got, pages[1]) {
		t.Errorf("page 2 is %.20q: %v", got, err)
	}
	for range maxAnswers {
		a.add(text, false)
	}
	if _, err := a.page(2, 1); err == nil || len(a.pages) != maxAnswers {
		t.Errorf("%d answers are kept", len(a.pages))
	}
}

func TestEndlessOutputKeepsItsEnd(t *testing.T) {
	var out output
	for i := range 400_000 {
		fmt.Fprintln(&out, "line number", i)
	}
	if text := out.String(); len(text) > 2*maxOutput+100 || !strings.HasPrefix(text, "[The beginning") || !strings.HasSuffix(text, " 399999\n") {
		t.Errorf("it keeps %d bytes, which begin with %.40q", len(text), text)
	}
}

func TestAnAgentsTextIsNoOption(t *testing.T) {
	lines, _ := setEnv(envInput{App: "-force", Set: map[string]string{"-file": "x"}, Reason: "--"})
	if got, want := lines[0].words(), []string{"env", "set", "-reason=--", "--", "-force", "-file=x"}; !slices.Equal(got, want) {
		t.Errorf("the command is %q, want %q", got, want)
	}
}

func TestCommandsGetNoOtherCredentials(t *testing.T) {
	t.Setenv("NOMAD_TOKEN", "operator")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "operator")
	env := strings.Join(environment(api.Config{Token: "agent"}, "", "/project"), " ")
	if strings.Contains(env, "operator") || !strings.Contains(env, "STEPPE_TOKEN=agent") || !strings.Contains(env, confine.Variable+"=/project") {
		t.Errorf("the environment is %s", env)
	}
}

func TestCommandsGetWhatSSHNeedsOnWindows(t *testing.T) {
	t.Setenv("ProgramData", `C:\ProgramData`)
	if env := strings.Join(environment(api.Config{}, "prod", ""), " "); !strings.Contains(env, `ProgramData=C:\ProgramData`) {
		t.Errorf("the environment is %s", env)
	}
}

func TestPathsStayInside(t *testing.T) {
	c := &commands{dir: t.TempDir()}
	if err := os.Symlink(t.TempDir(), filepath.Join(c.dir, "link")); err != nil {
		t.Skip(err)
	}
	for name, inside := range map[string]bool{"": true, ".": true, c.dir: true, "..": false, "link": false, "/": false, "https://example.com/a.yaml": true} {
		lines, err := (&toolbox{commands: c}).deploy(deployInput{Path: name})
		if (err == nil) != inside || inside && (!strings.HasPrefix(lines[0].args[0], c.dir) || strings.Contains(lines[0].args[0], "://")) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestSearchFindsTheRightPage(t *testing.T) {
	for query, page := range map[string]string{"rehearse a migration": "forks", "login for teammates in front of an app": "login", "rollback": "cli/rollback"} {
		if found := search(website.Pages(), query); !strings.Contains(found, "[page "+page+"]") || len(found) > pageBytes {
			t.Errorf("%q does not find %s in a page:\n%s", query, page, found)
		}
	}
}

func TestToolsHavePlainSchemas(t *testing.T) {
	serverEnd, clientEnd := sdk.NewInMemoryTransports()
	if _, err := newServer(&commands{}).Connect(t.Context(), serverEnd, nil); err != nil {
		t.Fatal(err)
	}
	session, err := sdk.NewClient(&sdk.Implementation{Name: "test"}, nil).Connect(t.Context(), clientEnd, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	for tool, err := range session.Tools(t.Context(), nil) {
		if err != nil || strings.Contains(fmt.Sprint(tool.InputSchema), "null") {
			t.Errorf("%+v: %v", tool, err)
		}
	}
}
