package top

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	tea "charm.land/bubbletea/v2"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/standing"
)

var (
	operator = &acl.Permissions{Node: []acl.Capability{acl.Read}, Namespaces: map[string][]acl.Capability{
		"default": {acl.ReadJob, acl.ReadLogs, acl.AllocExec, acl.AllocLifecycle, acl.ScaleJob},
	}}
	reader = &acl.Permissions{Namespaces: map[string][]acl.Capability{"default": {acl.ReadJob}}}
	// attributes are the only escape sequences that a screen may have.
	attributes = regexp.MustCompile("\x1b\\[[0-9;]*m")
)

func clientOf(t testing.TB, handler http.HandlerFunc) *api.Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	client, err := api.New(api.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// start makes a screen whose lists the test supplies. Its commands call agent.
func start(t testing.TB, k kind, agent http.HandlerFunc) *screen {
	f := newFeed(clientOf(t, agent), func() string { return "" })
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	s := newScreen(t.Context(), f, &running, scope{kind: k}, newStyles(true))
	s.Update(tea.WindowSizeMsg{Width: 120, Height: 12})
	return s
}

func (s *screen) supply(l list, used uses, may *acl.Permissions) {
	s.Update(update{scope: s.scope, table: l.table(used), may: may, at: time.Now()})
}

// typeKeys presses keys, and waits for the commands that they start.
func (s *screen) typeKeys(keys ...string) {
	named := map[string]rune{"enter": tea.KeyEnter, "esc": tea.KeyEscape, "tab": tea.KeyTab}
	for _, key := range keys {
		press := tea.KeyPressMsg{Code: named[key]}
		if press.Code == 0 {
			press = tea.KeyPressMsg{Code: rune(key[0]), Text: key}
		}
		for _, cmd := s.Update(press); cmd != nil; {
			_, cmd = s.Update(cmd())
		}
	}
}

func (s *screen) text() string { return attributes.ReplaceAllString(s.render(), "") }

func (s *screen) shows(t *testing.T, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		pattern, absent := strings.CutPrefix(pattern, "!")
		if regexp.MustCompile("(?s)"+pattern).MatchString(s.text()) == absent {
			t.Fatalf("%q: the match should be %t in\n%s", pattern, !absent, s.text())
		}
	}
}

func jobsNamed(names ...string) jobList {
	var l jobList
	for _, name := range names {
		l.rows = append(l.rows,
			&standing.JobRow{ID: name, Namespace: "default", Type: "service", Wanted: 1, Running: 1, Standing: standing.Standing{Word: "running"}})
	}
	return l
}

func manyAllocs(n int) allocList {
	var l allocList
	for i := range n {
		at := i * 7919 % n // not in order
		l.rows = append(l.rows, &standing.AllocRow{
			ID: fmt.Sprintf("%08x-0000", at), Name: fmt.Sprintf("web.g[%d]", at), Namespace: "default", JobID: "web", TaskGroup: "g",
			NodeName: fmt.Sprint("node-", at%1000), ClientStatus: "running", Standing: standing.Standing{Word: "running"},
		})
	}
	return l
}

func TestSortingAndFiltering(t *testing.T) {
	s := start(t, jobs, nil)
	s.supply(jobsNamed("web10", "db", "web2"), uses{"default/web2": {cpu: 900}, "default/db": {cpu: 80}}, operator)
	s.shows(t, `> db .*web2 .*web10 `)
	s.typeKeys("o", "o", "o")
	s.shows(t, `CPU↓.*> web2 +running +1/1 +900 MHz.*db .*web10 +running +1/1 +- `)
	s.typeKeys("O")
	s.shows(t, `CPU↑.*> web10 .*db .*web2 `)
	s.typeKeys("/", "W", "q")
	s.shows(t, "Nothing matches")
	s.typeKeys("esc", "/", "W", "enter")
	s.shows(t, `Jobs \(2 of 3\)`, "!db")
	s.typeKeys("esc")
	s.shows(t, "db")
}

func TestTheCursorStaysOnItsRow(t *testing.T) {
	s := start(t, jobs, nil)
	s.supply(jobsNamed("b", "c"), nil, operator)
	s.typeKeys("j")
	s.supply(jobsNamed("a", "b", "c"), nil, operator)
	s.shows(t, "> c ")
	s.typeKeys("enter")
	if want := (scope{kind: instances, namespace: "default", job: "c", of: "c"}); s.feed.scope != want {
		t.Errorf("the feed follows %+v", s.feed.scope)
	}
	s.Update(update{scope: scope{kind: jobs}, table: jobsNamed("late").table(nil)})
	s.shows(t, "Instances of c", "Loading", "!late")
	s.typeKeys("esc")
	s.supply(jobsNamed("c", "d", "e"), nil, operator)
	s.shows(t, "> c ")
	s.supply(jobsNamed(), nil, operator)
	s.typeKeys("j", "enter", "r")
	s.shows(t, "No jobs", "No row is selected")
}

const hostile = "a\x1b[2J\x1b]0;x\a\r\n\x9b\u009b\u202e日本語"

func TestEveryScreenIsTextAndFits(t *testing.T) {
	l := jobsNamed(hostile, strings.Repeat("長", 100), "web")
	l.rows[0].Standing = standing.Standing{Word: hostile, Cause: hostile}
	for name, prepare := range map[string]func(*screen){
		"list":     func(*screen) {},
		"question": func(s *screen) { s.typeKeys("r") },
		"instances": func(s *screen) {
			s.typeKeys("enter")
			s.supply(allocList{rows: []*standing.AllocRow{{ID: hostile, Name: hostile, NodeName: hostile}}}, nil, operator)
		},
		"paste":  func(s *screen) { s.typeKeys("/"); s.Update(tea.PasteMsg{Content: hostile}) },
		"error":  func(s *screen) { s.Update(update{err: errors.New(strings.Repeat(hostile, 50))}) },
		"output": func(s *screen) { s.pane = textPane("logs", strings.Repeat(hostile+"\t", 50)) },
	} {
		s := start(t, jobs, nil)
		s.supply(l, nil, operator)
		prepare(s)
		for _, size := range [][2]int{{0, 0}, {1, 1}, {19, 30}, {20, 5}, {21, 6}, {47, 7}, {80, 24}, {300, 80}} {
			s.Update(tea.WindowSizeMsg{Width: size[0], Height: size[1]})
			lines := strings.Split(s.text(), "\n")
			if len(lines) > max(1, size[1]) {
				t.Errorf("%s at %v: %d lines", name, size, len(lines))
			}
			for _, line := range lines {
				if width(line) > size[0] || !utf8.ValidString(line) || strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) {
					t.Errorf("%s at %v: %q", name, size, line)
				}
			}
		}
	}
}

func TestWideCharactersKeepTheColumns(t *testing.T) {
	s := start(t, jobs, nil)
	s.supply(jobsNamed("日本語", strings.Repeat("長", 100), "web"), nil, operator)
	for _, line := range strings.Split(s.text(), "\n")[2:5] {
		before, _, _ := strings.Cut(line, "running")
		cells := utf8.RuneCountInString(before) + len(regexp.MustCompile(`\p{Han}`).FindAllString(before, -1))
		if cells != len(marker)+maxCell+gap {
			t.Errorf("the status begins at %d: %q", cells, line)
		}
	}
}

func TestWithoutColour(t *testing.T) {
	colour := regexp.MustCompile(`[\[;]3\d[;m]`)
	for _, colored := range []bool{true, false} {
		s := start(t, jobs, nil)
		s.styles = newStyles(colored)
		s.supply(jobsNamed("a", "b"), nil, operator)
		if colour.MatchString(s.render()) != colored {
			t.Errorf("with colours %t: %q", colored, s.render())
		}
	}
}

func TestAReaderIsOfferedNoWrite(t *testing.T) {
	s := start(t, instances, nil)
	s.supply(manyAllocs(1), nil, operator)
	s.shows(t, "Nodes", "l logs  s shell  r restart  c scale  e explain")
	s.supply(manyAllocs(1), nil, reader)
	s.shows(t, "e explain", "!Nodes|logs|shell|restart|scale")
	for _, key := range []string{"l", "s", "r", "c"} {
		s.typeKeys(key)
		s.shows(t, "Your token lacks the capability")
	}
	s.typeKeys("3")
	s.shows(t, "may not read nodes")
}

func TestWritesNeedAConfirmation(t *testing.T) {
	writes := make(chan string, 10)
	s := start(t, jobs, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_ = json.NewEncoder(w).Encode(&model.Job{
				ID: "-web", Namespace: "default", Stop: true, JobModifyIndex: 7, TaskGroups: []*model.TaskGroup{{Name: "a", Count: 1}, {Name: "b", Count: 2}},
			})
			return
		}
		body, _ := io.ReadAll(r.Body)
		writes <- r.URL.Path + " " + string(body)
		_, _ = io.WriteString(w, "{}")
	})
	s.supply(jobsNamed("-web"), nil, operator)
	s.typeKeys("r")
	s.shows(t, `Restart all instances of -web`)
	s.typeKeys("enter", "c", "enter", "x", "enter")
	s.shows(t, `"x" is not a count`)
	s.typeKeys("c", "tab", "enter", "5", "enter")
	s.shows(t, `Scale -web.b from 2 to 5\?`)
	s.typeKeys("n")
	if len(writes) > 0 {
		t.Fatalf("written without a yes: %s", <-writes)
	}
	s.typeKeys("c", "tab", "enter", "5", "enter", "y")
	s.shows(t, "job scale -web", "is stopped, and stays so")
	if got := <-writes; !regexp.MustCompile(`^/v1/job/-web/scale .*"Count":5.*"JobModifyIndex":7.*"Group":"b"`).MatchString(got) {
		t.Errorf("the write is %s", got)
	}
}

func TestOldDataIsMarked(t *testing.T) {
	s := start(t, jobs, nil)
	s.supply(jobsNamed("web"), nil, operator)
	s.Update(update{err: errClosed, may: operator})
	s.shows(t, "NOT CURRENT", "web", "The list is from", "!live|restart")
	s.typeKeys("r")
	s.shows(t, "restart has to wait")
	s.supply(jobsNamed("web"), nil, operator)
	s.shows(t, "live", "r restart")
	s.typeKeys("?")
	s.Update(update{err: model.Errorf(model.CodeDenied, "ACL token expired")})
	s.shows(t, "NO ACCESS", "ACL token expired. Press t", "!web|Keys")
	s.typeKeys("t", "secret")
	s.shows(t, "!secret")
	s.typeKeys("enter")
	if got := s.feed.client().Config().Token; got != "secret" {
		t.Errorf("the token is %q", got)
	}
}

func TestTheFeedFollowsAndRecovers(t *testing.T) {
	var mu sync.Mutex
	name, valid, saved := "first", "", ""
	set := func(field *string, value string) {
		mu.Lock()
		defer mu.Unlock()
		*field = value
	}
	events := make(chan string)
	client := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		rows, refused := jobsNamed(name).rows, r.Header.Get("X-Nomad-Token") != valid
		mu.Unlock()
		switch {
		case refused:
			http.Error(w, "ACL token expired", http.StatusForbidden)
		case r.URL.Path == "/v1/standing/jobs":
			_ = json.NewEncoder(w).Encode(rows)
		case r.URL.Path == "/v1/event/stream":
			for line := "{}"; line != "end"; {
				fmt.Fprintln(w, line)
				w.(http.Flusher).Flush()
				select {
				case line = <-events:
				case <-r.Context().Done():
					return
				}
			}
		default:
			_, _ = io.WriteString(w, "null")
		}
	})
	f := newFeed(client, func() string {
		mu.Lock()
		defer mu.Unlock()
		return saved
	})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { f.run(t.Context()) })
	await := func(want string) {
		t.Helper()
		for u := range f.updates {
			if model.CodeOf(u.err) == model.CodeDenied && u.may != nil {
				t.Errorf("permissions that could not be read are %+v", u.may)
			}
			if u.err != nil && u.err.Error() == want || u.err == nil && u.rest > 0 && u.table.rows[0].id == want {
				return
			}
		}
	}
	await("first")
	set(&name, "second")
	events <- `{"Index":2}`
	await("second")
	events <- "end"
	await(errClosed.Error())
	set(&saved, "renewed")
	set(&valid, "renewed")
	await("ACL token expired")
	await("second")
}

func TestRestKeepsTheCostLow(t *testing.T) {
	for _, cost := range []time.Duration{time.Millisecond, 100 * time.Millisecond, time.Second} {
		if rest := restAfter(cost); float64(cost)/float64(cost+rest) > 0.04 {
			t.Errorf("a fetch of %v is repeated after %v", cost, rest)
		}
	}
}

func TestAPaneIsBoundedAndScrolls(t *testing.T) {
	p := textPane("", "")
	p.follow = true
	for i := range 2 * maxLines {
		fmt.Fprintf(p, "%d\r\n", i)
	}
	check := func(want ...string) {
		t.Helper()
		if got := p.visible(20, 2); !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	check("19998", "19999")
	p.scroll(-1, 20, 2)
	fmt.Fprint(p, "new\nunfinished")
	check("19997", "19998")
	p.scroll(distance("G", 2), 20, 2)
	check("new", "unfinished")
	p.scroll(distance("g", 2), 20, 2)
	check("10002", "10003")
	_, _ = p.Write(bytes.Repeat([]byte("x"), 10*maxLineBytes))
	if len(p.lines) > maxLines || slices.ContainsFunc(p.lines, func(l []byte) bool { return len(l) > maxLineBytes+1 }) {
		t.Error("the pane has grown past its limits")
	}
}

func TestTheShellsTokenIsNoArgument(t *testing.T) {
	cmd := shellCommand("steppe", api.Config{Token: "secret"}, &row{id: "8f3a", namespace: "team"}, "web")
	if strings.Contains(cmd.String(), "secret") || !slices.Contains(cmd.Env, "STEPPE_TOKEN=secret") || !slices.Contains(cmd.Args, "-namespace=team") {
		t.Errorf("the command is %s", cmd)
	}
}

func TestWithoutATerminal(t *testing.T) {
	var out bytes.Buffer
	if code := Top.Run(nil, strings.NewReader(""), &out, &out); code != 1 || !strings.Contains(out.String(), "steppe ps") {
		t.Errorf("exit code %d: %s", code, out.String())
	}
}

// BenchmarkFirstScreen is the time from the request for 10,000 allocations to the full screen, without a server's own work.
func BenchmarkFirstScreen(b *testing.B) {
	answer, err := json.Marshal(manyAllocs(10_000).rows)
	if err != nil {
		b.Fatal(err)
	}
	s := start(b, instances, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(answer) })
	s.Update(tea.WindowSizeMsg{Width: 200, Height: 60})
	for b.Loop() {
		l, _, err := fetchList(context.Background(), s.feed.client(), s.scope)
		if err != nil {
			b.Fatal(err)
		}
		s.supply(l, nil, operator)
		s.View()
	}
}

// BenchmarkKey is a move of the cursor among 10,000 allocations.
func BenchmarkKey(b *testing.B) {
	s := start(b, instances, nil)
	s.Update(tea.WindowSizeMsg{Width: 200, Height: 60})
	s.supply(manyAllocs(10_000), nil, operator)
	for b.Loop() {
		s.typeKeys("j")
		s.View()
	}
}
