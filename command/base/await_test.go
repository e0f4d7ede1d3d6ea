package base

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/steppe-project/steppe/api"
)

// procWith has one process that started age seconds ago.
func procWith(line string, age int) fstest.MapFS {
	return fstest.MapFS{
		"uptime":    {Data: []byte("1000.00 5.00\n")},
		"7/cmdline": {Data: []byte(strings.ReplaceAll(line, " ", "\x00") + "\x00")},
		"7/stat":    {Data: fmt.Appendf(nil, "7 (a) b) S%s %d 0\n", strings.Repeat(" 0", 18), (1000-age)*100)},
	}
}

func TestAwaitAgent(t *testing.T) {
	const refusals, answersWithoutNode = 10, 2 // the refusals take longer than execPatience
	for _, c := range []struct {
		line    string
		age     int
		answers int32
	}{
		{"sudo steppe agent -dev", 0, answersWithoutNode + 1},
		{"/usr/bin/steppe agent -config /etc/steppe.d", 1, 1},
		{"steppe agent -dev", 100, 0},
		{"ssh agent", 0, 0},
	} {
		var dials, answers atomic.Int32
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if answers.Add(1) > answersWithoutNode {
				fmt.Fprint(w, `[{"Status": "ready"}]`)
			}
		}))
		client, err := api.New(api.Config{Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			if dials.Add(1) <= refusals {
				return nil, syscall.ECONNREFUSED
			}
			return new(net.Dialer).DialContext(ctx, network, agent.Listener.Addr().String())
		}})
		if err != nil {
			t.Fatal(err)
		}
		(&IO{Client: client}).awaitAgent(t.Context(), procWith(c.line, c.age))
		agent.Close()
		if answers.Load() != c.answers {
			t.Errorf("%s, %d s old: %d answers were awaited, want %d", c.line, c.age, answers.Load(), c.answers)
		}
	}
}
