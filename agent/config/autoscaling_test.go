package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAutoscalingIsCheckedWithoutQuotingSecrets(t *testing.T) {
	for want, block := range map[string]Autoscaling{
		"is not a URL":         {Prometheus: "u:secret@h:9090"},
		"without a query":      {Prometheus: "http://h?token=secret"},
		"not an absolute path": {Prometheus: "http://h", TokenFile: "secret"},
		"without TLS":          {Prometheus: "http://h", CAFile: "/ca"},
		"has a user too":       {Prometheus: "http://u:secret@h", TokenFile: "/t"},
		"is also set":          {Prometheus: "http://h", TokenFile: "/t", Headers: map[string]string{"authorization": "secret"}},
	} {
		cfg := Default()
		cfg.DataDir = "/data"
		cfg.Server.Enabled = true
		cfg.Server.Autoscaling = &block
		_, err := cfg.Validate()
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
