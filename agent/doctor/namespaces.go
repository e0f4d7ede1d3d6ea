//go:build linux

package doctor

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
)

// checkNamespaces names what is open between teams and to the cloud, each with the command that closes it.
func (a *Agent) checkNamespaces(ctx context.Context, token string) (findings []api.Finding) {
	const check = "namespaces"
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	out, err := msg.Namespaces.Call(ctx, a.Servers, &msg.StatusRequest{QueryOptions: msg.QueryOptions{AuthToken: token, Stale: true}})
	if err != nil { // the other checks report servers that do not answer
		return nil
	}
	for _, n := range out.Namespaces {
		if n.Open {
			findings = append(findings, Found(check, api.FindingWarning,
				"%s is open to all other namespaces. To close it: steppe namespace apply -open=false %[1]s", n.Name))
		}
		if n.CloudMetadata {
			findings = append(findings, Found(check, api.FindingWarning,
				"the containers of %s can get the machines' cloud credentials. To close that: steppe namespace apply -cloud-metadata=false %[1]s", n.Name))
		}
	}
	return findings
}
