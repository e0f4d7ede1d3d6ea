package base

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/trash"
)

func TestAFullTrashIsMentioned(t *testing.T) {
	ref := trash.Ref{Namespace: "default", Kind: trash.Job, Name: "web"}
	for size, want := range map[int]bool{1 << 20: false, 15 << 20: true} {
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode([]trash.Entry{{Ref: ref, Bytes: size}})
		}))
		defer agent.Close()
		client, err := api.New(api.Config{Address: agent.URL})
		if err != nil {
			t.Fatal(err)
		}
		var said bytes.Buffer
		new(TrashOptions).SayTrashed(t.Context(), &IO{Client: client, Err: &said}, ref)
		if strings.Contains(said.String(), "oldest items") != want {
			t.Errorf("with %d bytes in the trash, it says %q", size, &said)
		}
	}
}
