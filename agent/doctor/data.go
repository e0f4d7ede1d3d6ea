//go:build linux

package doctor

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
)

// checkVolumes looks for the data of the volumes that the caller may read. Other nodes tell only about those that are in use.
func (a *Agent) checkVolumes(ctx context.Context, token string) (findings []api.Finding) {
	const check = "volumes"
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	query := &msg.VolumeQuery{QueryOptions: msg.QueryOptions{Namespace: model.AllNamespaces, AuthToken: token, Stale: true}}
	out, err := msg.VolumeList.Call(ctx, a.Servers, query)
	if err != nil || len(out.Volumes) == 0 { // the other checks report servers that do not answer
		return nil
	}
	for _, v := range out.Volumes {
		if v.Problem != "" {
			findings = append(findings, Found(check, api.FindingFailed, "%s", v.Problem))
		} else if v.NodeID == a.ID && a.Client != nil && a.Client.LacksData(v) {
			findings = append(findings, Found(check, api.FindingFailed,
				"the data of volume %s is gone from %s: mount its disk, or run steppe volume restore %s",
				v.Name, v.HostPath, hint.InNamespace(v.Namespace, hint.Word(v.Name))))
		}
	}
	if len(findings) == 0 {
		findings = append(findings, Found(check, api.FindingOK, "no directory is missing of the volumes on this node, or of those in use on others"))
	}
	return findings
}

// checkLosses sums up what the loss of one machine would cost.
func (a *Agent) checkLosses(ctx context.Context, token string) []api.Finding {
	const check = "losses"
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	out, err := msg.LossOutlook.Call(ctx, a.Servers, &msg.StatusRequest{QueryOptions: msg.QueryOptions{AuthToken: token}})
	if err != nil || len(out.Machines) == 0 && (out.Unknown > 0 || out.Count == 0) {
		return nil
	}
	if len(out.Machines) == 0 {
		return []api.Finding{Found(check, api.FindingOK, "without any one machine, %s", loss.Harmless)}
	}
	lines := seq.Map(out.Machines, func(m loss.Machine) string { return "without " + m.Name + ", " + m.Risks[0].Text })
	return []api.Finding{Found(check, api.FindingWarning, "%s. See steppe whatif -lose any", strings.Join(seq.Abridge(lines, 2), "; "))}
}
