package db

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
)

func TestPasswordAnnouncesTheOutageBeforeItBegins(t *testing.T) {
	agent := httptest.NewServer(http.NotFoundHandler())
	defer agent.Close()
	client, err := api.New(api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	err = new(changingPassword).Run(t.Context(), &base.IO{Client: client, Err: &said}, []string{"shop-db"})
	if err == nil || !strings.Contains(said.String(), "neither read nor write") {
		t.Errorf("got %q, %v", said.String(), err)
	}
}
