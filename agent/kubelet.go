package agent

import (
	"context"
	"net"
	"strconv"

	"github.com/steppe-project/steppe/agent/certs"
	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// openKubeletPort listens for scrapes of container metrics where the agent listens for other machines.
func (a *Agent) openKubeletPort() error {
	if !a.cfg.Client.KubeletMetrics {
		return nil
	}
	// A kubelet's certificate is self-signed too, so the charts of Prometheus do not verify it.
	conf, err := certs.SelfSigned()
	if err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(a.ends.Serf.Bind) // the address was resolved before
	l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(msg.KubeletPort)))
	if err != nil {
		return model.Errorf(model.CodeInvalid, "client.kubelet_metrics needs the kubelet's port: free it, or remove the setting: %w", err)
	}
	a.kubelet = &httpapi.Kubelet{
		Listener: l, Node: a.name, TLS: conf,
		Metrics: func(ctx context.Context, path string) ([]byte, error) { return a.cl.client.KubeletMetrics(ctx, path) },
	}
	return nil
}
