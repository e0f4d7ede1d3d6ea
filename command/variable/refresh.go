package variable

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// refreshJobs updates the jobs that use all keys of a ConfigMap or Secret whose variable was written, and starts those that
// wait for it. Their values follow the variable without this.
func refreshJobs(ctx context.Context, o *base.IO, v *model.Variable) {
	key, ok := kube.KeyOfVariable(v.Namespace, v.Path)
	if !ok {
		return
	}
	resp, err := o.Client.Do(ctx, http.MethodPost, "/api/v1/namespaces/"+url.PathEscape(v.Namespace)+"/"+v.Path+"/refresh", nil, nil)
	if err == nil {
		_ = resp.Body.Close() // it has the object
		return
	}
	if model.CodeOf(err) == model.CodeNotFound { // an older agent has no Kubernetes API
		return
	}
	status := struct{ Message string }{err.Error()}
	if _, body, ok := strings.Cut(status.Message, "{"); ok {
		_ = json.NewDecoder(strings.NewReader("{" + body)).Decode(&status) // otherwise the whole text is shown
	}
	o.Say("The variable is written, but jobs that mount the %s %q do not follow a change of its keys: %s", key.Kind, key.Name, base.Clean(status.Message))
}
