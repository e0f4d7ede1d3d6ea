package agent

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/acl"
)

func TestMakingASecretPlainNeedsTheRightToReadIt(t *testing.T) {
	const settings, reveal = `PUT /v1/app/shop/settings`, `{"MarkPlain":["KEY"]}`
	f := startFront(t)
	f.perform(rootSecret, `PUT /v1/jobs {`+idleApp("first")+`}`, settings+` {"Secrets":{"KEY":"open sesame"}}`)
	agent := f.token("agent", acl.AgentPolicy("default")).SecretID
	writer := f.token("writer", strings.Replace(acl.AgentPolicy("default"), `, "undoable-only"`, ``, 1)).SecretID
	says(t, f.want(403, agent, settings, reveal), "revealing the secret KEY")
	says(t, f.want(403, f.token("mighty", everyRight).SecretID, settings, reveal), "revealing the secret KEY")
	says(t, f.want(403, writer, settings, reveal), "variables:read")

	f.perform(agent, settings+` {"MarkSecret":["MODE"]}`)
	f.perform(rootSecret, settings+" "+reveal)
	says(t, f.want(200, agent, `GET /v1/app/shop`, ""), "open sesame")
}
