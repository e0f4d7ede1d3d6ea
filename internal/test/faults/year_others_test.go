package faults

import (
	"errors"
	"fmt"
	"runtime"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// installOthers pushes an image and runs it, and installs an operator.
func (y *year) installOthers() {
	y.cli("ingress", "set", "-registry", registryHost)
	registry := registryClient{y.t, y.http, y.nodes[0].URL() + "/v2/", y.nodes[0].API.Config().Token}
	registry.push("default/pushed", "1", buildProgram(y.t, sharedGuest), "one")
	y.cli("run", "-name", "pushed", "-e", Mark+"="+y.tag, registryHost+"/default/pushed:1")

	image, install, greeting := operatorFiles(y.t)
	y.cli("image", "load", image)
	y.cli("apply", install)
	y.cli("apply", greeting)
	y.greetings = 1
}

// checkOthers looks into the pushed image, and has the operator's webhook and its leader handle a change.
func (y *year) checkOthers() {
	if y.greetings == 0 {
		return
	}
	y.poll("the pushed image runs", 3*Patience, func() error {
		out, err := y.nodes[0].CLI("exec", "pushed", "guest", "read", "/version")
		return errors.Join(err, errorIf(!strings.Contains(out, "one for "+runtime.GOARCH), out))
	})
	y.greetings++
	text := fmt.Sprint("hello ", y.greetings)
	y.poll("the operator's webhook admits a change", 3*Patience, func() error {
		patch := fmt.Appendf(nil, `{"spec":{"text":%q}}`, text)
		_, err := y.kube(y.nodes[0], "greetings.v1.example.com").Patch(short(), "hi", types.MergePatchType, patch, metav1.PatchOptions{})
		return err
	})
	y.awaitField(y.kube(y.nodes[0], "configmaps.v1"), "hi", "data.text", text)
}
