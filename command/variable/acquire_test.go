package variable

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

func TestEarlyReturnFailsAfterALostAnswer(t *testing.T) {
	var locked atomic.Bool
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !locked.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		http.Error(w, "{}", http.StatusConflict)
	}))
	defer agent.Close()
	client, err := api.New(api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"whose answer was lost", "<nil>"} {
		held, err := (&lock{earlyReturn: true, retries: 1}).acquire(t.Context(), &base.IO{Client: client, Err: io.Discard}, &model.Variable{Path: "a"})
		if held != nil || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, %v, want %s", held, err, want)
		}
	}
}
