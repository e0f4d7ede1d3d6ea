package db

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/operation"
)

func TestRestoreThatCannotBeCancelledMayGoOn(t *testing.T) {
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer agent.Close()
	client, err := api.New(api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	said := fmt.Sprint(abandon(t.Context(), &base.IO{Client: client}, &operation.Operation{ID: "8f3a"}, io.ErrUnexpectedEOF))
	if strings.Contains(said, "nothing was changed") || !strings.Contains(said, "steppe operation status 8f3a") {
		t.Error(said)
	}
}
