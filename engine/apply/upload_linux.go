package apply

import (
	"cmp"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/internal/watchdog"
	"github.com/steppe-project/steppe/model"
)

const (
	// uploadBaseCPU is the CPU time allowed for reading the cluster's jobs, in addition to the time allowed for the files.
	uploadBaseCPU = 10 * time.Second
	// maxResultBytes protects the agent, which holds the result in memory.
	maxResultBytes = 32 << 20
)

// A Deployer handles an upload that has Deploy set.
type Deployer func(*api.Client, *api.Upload) *api.ApplyResult

// ServeUpload is the main function of the helper process that an agent starts for an upload. It sandboxes the calling process.
func ServeUpload(in io.Reader, out io.Writer, deploy Deployer) error {
	var outcome upload.Outcome
	result, err := serveUpload(in, deploy)
	if err == nil {
		outcome.Result, err = json.Marshal(result)
	}
	if len(outcome.Result) > maxResultBytes {
		outcome.Result, err = json.Marshal(withoutDetails(result))
	}
	if err != nil {
		outcome = upload.Outcome{Code: model.CodeOf(err), Error: err.Error()}
	}
	return json.NewEncoder(out).Encode(outcome)
}

func serveUpload(in io.Reader, deploy Deployer) (*api.ApplyResult, error) {
	var r upload.Request
	if err := json.NewDecoder(in).Decode(&r); err != nil {
		return nil, err
	}
	size := 0
	for _, f := range r.Upload.Files {
		size += len(f.Content) + len(f.Base64)
	}
	watchdog.LimitProcess(uploadBaseCPU + watchdog.ConversionTime(size))
	os.Clearenv()
	socket, err := filepath.Abs(upload.Socket)
	if err != nil {
		return nil, err
	}
	if len(r.Upload.Files) > 0 { // an upload that only runs an image has no files
		socket = "/" + upload.Socket
		if err := upload.Confine(uploadDir(cmp.Or(r.Upload.Set, cmp.Or(r.Watch, &upload.Watch{}).Name)), r.Upload.Files); err != nil {
			return nil, err
		}
	}
	client, err := api.New(api.Config{Address: "unix://" + socket, Region: r.Region, Namespace: r.Namespace})
	if err != nil {
		return nil, err
	}
	if r.Upload.Deploy != nil {
		return deploy(client, &r.Upload), nil
	}
	return runUpload(client, &r)
}

// withoutDetails drops the large parts of a result, and adds a message that they were omitted.
func withoutDetails(r *api.ApplyResult) *api.ApplyResult {
	r.Jobs, r.Report = r.Jobs[:0], r.Report[:0]
	r.Policies = nil
	for i := range r.Steps {
		r.Steps[i].Plan = nil
	}
	r.Warnings = []api.FileMessage{{Message: "the job files, plans, warnings and the report are left out, " +
		"because they have more than 32 MiB: steppe apply -dry-run shows them"}}
	return r
}
