package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestLogReceiverDefaults(t *testing.T) {
	for ship, want := range map[string]string{
		"syslog+tcp://h":            "syslog+tcp://h:514",
		"syslog+tls://[::1]":        "syslog+tls://[::1]:6514",
		"syslog+udp://h:5":          "syslog+udp://h:5",
		"loki+http://u:p@h:3100/":   "loki+http://u:p@h:3100/loki/api/v1/push",
		"otlp+https://h":            "otlp+https://h/v1/logs",
		"otlp+https://h/otlp/x?a=b": "otlp+https://h/otlp/x?a=b",
	} {
		if got, err := (&Logs{Ship: ship}).Receiver(); err != nil || got.String() != want {
			t.Errorf("%s: %v, %v; want %s", ship, got, err, want)
		}
	}
}

func TestLogSettingsAreCheckedWithoutQuotingSecrets(t *testing.T) {
	const loki = "ship = \"loki+http://h\"\n"
	for text, want := range map[string]string{
		`ship = "h:514"`:                                           "is not a URL",
		`ship = "loki+http://u:secret/x@h"`:                        "percent-encoded",
		`ship = "https://u:secret@h"`:                              "must begin with one of loki+http://",
		`ship = "syslog+tcp://u:secret@h"`:                         "only a host and a port",
		`ship = "syslog+tcp://h:70000"`:                            "not from 1 to 65535",
		"ship = \"syslog+tls://h\"\ntoken_file = \"/t\"":           "no headers or tokens",
		"ship = \"syslog+tls://h\"\ncert_file = \"/c\"":            "both cert_file and key_file",
		"ship = \"loki+http://u:secret@h\"\ntoken_file = \"/t\"":   "has a password too",
		loki + `token_file = "secret"`:                             "not an absolute path",
		loki + `ca_file = "/ca"`:                                   "does not use TLS",
		loki + `headers = { "Key: secret" = "" }`:                  "HTTP does not allow",
		loki + `labels = { job = "x" }`:                            "already",
		loki + `labels = { "1a" = "x" }`:                           "not a label's name",
		loki + `labels = { "" = "x" }`:                             "not a label's name",
		`labels = { a = "x" }`:                                     "no effect without ship",
		loki + "headers = { a = \"b\" }\nlabels = { a_1 = \"x\" }": "] <nil>",
	} {
		c, err := load(t, map[string]string{"a.hcl": "data_dir = \"/x\"\nclient {\nenabled = true\nservers = [\"s\"]\nlogs {\n" + text + "\n}\n}"})
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		warnings, err := c.Validate()
		if said := fmt.Sprint(warnings, err); !strings.Contains(said, want) || strings.Contains(said, "secret") {
			t.Errorf("%s: %s, want %s", text, said, want)
		}
	}
}
