package faults

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/util/cert"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

// operatorFiles writes the image of the operator, the manifests that install it, and an object for it.
func operatorFiles(t testing.TB) (image, install, greeting string) {
	image, install, greeting = filepath.Join(t.TempDir(), "image.tar"), filepath.Join(t.TempDir(), "install.yaml"), filepath.Join(t.TempDir(), "hi.yaml")
	tier.Run(t, "env", "CGO_ENABLED=0", "go", "-C", "compat/kubernetes", "build", "-o", kubeTools+"/", "./operator")
	must(0, WriteImage(image, "localhost/operator:1", kubeTools+"/operator"))
	certificate, key, err := cert.GenerateSelfSignedCertKey("greeter.greeter.svc", nil, nil)
	secrets := strings.NewReplacer("CERTIFICATE", base64.StdEncoding.EncodeToString(must(certificate, err)), "KEY", base64.StdEncoding.EncodeToString(key))
	must(0, os.WriteFile(install, []byte(secrets.Replace(string(must(os.ReadFile(kubeModule+"operator/install.yaml"))))), 0o600))
	must(0, os.WriteFile(greeting, []byte("apiVersion: example.com/v1\nkind: Greeting\nmetadata: {name: hi}\n"), 0o600))
	return image, install, greeting
}

// TestOperator installs an operator that is written with controller-runtime, and takes away its leader and then its webhook.
func TestOperator(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "compat/kubernetes/build.sh", kubeTools)
	image, install, greeting := operatorFiles(t)
	c := newKubeCluster(t, []string{image}, join.Server, join.Server)
	await := func(want, command string, more ...string) (out string) {
		t.Helper()
		c.Await("kubectl "+command, 2*Patience, func() error {
			if out, _ = c.tool("kubectl", append(strings.Fields(command), more...)...); !strings.Contains(out, want) {
				return fmt.Errorf("got %q, want %q", out, want)
			}
			return nil
		})
		return out
	}
	const text, patch = "get configmap hi -o jsonpath={.data.text}", "patch greeting hi --type merge -p"

	c.says(c.server, true, "MutatingWebhookConfiguration", "apply", install)
	c.says(c.server, true, "Greeting", "apply", greeting)
	await("hello", text)
	await("that is no greeting", patch, `{"spec":{"text":"go away"}}`)
	await("Forbidden", "get secrets -n greeter --as system:serviceaccount:greeter:greeter")

	t.Log("kubectl takes the same file over, and another pod leads when the leader is deleted")
	leader := await("greeter-", "get greeting hi -o jsonpath={.status.leader}")
	await("deployment.apps/greeter", "apply -f", install)
	await("deleted", "delete pod -n greeter", leader)
	await("patched", patch, `{"spec":{"text":"good morning"}}`)
	await("good morning", text)

	t.Log("an autoscaler reads the operator's metric")
	await("created", "create -f", kubeModule+"operator/metrics.yaml")
	await(`"user":"steppe:token:`, "get --raw /apis/external.metrics.k8s.io/v1beta1/namespaces/greeter/guests")
	await("[3]", "get -n greeter deployment/greeter -o jsonpath=[{.spec.replicas}]")
	await("deleted", "delete -f", kubeModule+"operator/metrics.yaml")

	t.Log("without its pods, the webhook refuses Greetings and nothing else")
	await("scaled", "scale -n greeter deployment/greeter --replicas 0")
	await("no endpoints available", patch, `{"spec":{"text":"good night"}}`)
	await("deleted", "delete mutatingwebhookconfiguration greeter")
	await("patched", patch, `{"spec":{"text":"good night"}}`)
	await("deleted", "delete greeting hi")
	await("NotFound", text)
}
