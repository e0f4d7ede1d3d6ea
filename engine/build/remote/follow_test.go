package remote

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/builds"
)

// The node below stores the task's last line only when a reader has waited for it, which is after the build has failed.
func TestFollowWaitsForTheLastLines(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		frames, q := json.NewEncoder(w), r.URL.Query()
		cursor := q.Get("cursor")
		if cursor == "" {
			cursor = "first"
			_ = frames.Encode(api.OutputFrame{Cursor: cursor, Chunks: []api.OutputChunk{{Data: []byte("RUN false\n")}}})
		}
		if cursor == "first" && q.Get("follow") == "true" {
			cursor = "last"
			_ = frames.Encode(api.OutputFrame{Cursor: cursor, Chunks: []api.OutputChunk{{Data: []byte("last words\n")}}})
		}
		_ = frames.Encode(api.OutputFrame{Cursor: cursor, End: true})
	}))
	defer node.Close()
	client, err := api.New(api.Config{Address: node.URL})
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	failed := &builds.Build{Name: "app", AllocID: "a", Status: builds.Failed, Reason: "exit code 1"}
	_, err = Follow(t.Context(), client, failed, t.Logf, &log)
	if err == nil || err.Error() != "app was not built: exit code 1" || log.String() != "RUN false\nlast words\n" {
		t.Errorf("got %v and the log %q", err, log.String())
	}
}
