package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/api/tenantspec"
	"github.com/steppe-project/steppe/command"
)

var (
	fencedHCL   = regexp.MustCompile("(?ms)^ *```hcl\n(.*?)^ *```$")
	anyFence    = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	indentedHCL = regexp.MustCompile(`(?m)^    [a-z_]+( "[^"]*")? \{.*`)
	// firstWord skips comments and finds the name of the first block or attribute.
	firstWord = regexp.MustCompile(`(?m)^\s*([a-z_]+)`)
)

func TestExamplesAreValid(t *testing.T) {
	checked := 0
	for path, text := range writtenPages(t) {
		for _, at := range fencedHCL.FindAllStringSubmatchIndex(text, -1) {
			checked++
			if err := checkExample(t.TempDir(), text[at[2]:at[3]]); err != nil {
				t.Errorf("%s:%d: %v", path, strings.Count(text[:at[2]], "\n"), err)
			}
		}
		if found := indentedHCL.FindString(anyFence.ReplaceAllString(text, "")); found != "" {
			t.Errorf("%s: put this example in a ```hcl fence, so that it is checked: %s", path, found)
		}
	}
	if checked == 0 {
		t.Error("found no example")
	}
}

func TestFaultyExamplesAreNoticed(t *testing.T) {
	for example, want := range map[string]string{
		"network {\n  port \"http\" { static = 8080, to = 80 }\n}\n": "single-argument block",
		"group \"web\" {\n  cuont = 3\n}\n":                          "cuont",
		"resources {\n  memory = -1\n}\n":                            "memory",
		"config {\n  image = \"nginx\"\n  prots = [\"http\"]\n}\n":   "prots",
		"client {\n  restart_graze = \"5m\"\n}\n":                    "restart_graze",
		"client {\n  restart_grace = \"48h\"\n}\n":                   "restart_grace",
		"namespace \"a\" { policy = \"raed\" }\n":                    "raed",
		"name = \"a\"\nlimit {\n  regoin = \"eu\"\n}\n":              "regoin",
		"nonsense {\n}\n": "kind of file",
	} {
		if err := checkExample(t.TempDir(), example); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", example, err, want)
		}
	}
}

// checkExample gives an example to the parser of its kind of file, which its first word reveals.
func checkExample(dir, src string) error {
	var err error
	switch word := firstWord.FindStringSubmatch(src)[1]; word {
	case "client", "http_api_response_headers", "server", "plugin", "autopilot", "allow_upgrade", "data_dir", "history", "audit_log":
		err = checkAgentFile(dir, src)
	case "set":
		_, err = jobspec.ParseBlocks("example.hcl", []byte(src), jobspec.Options{})
	case "namespace":
		_, err = config.ParsePolicy("example.hcl", []byte(src))
	case "type":
		_, err = tenantspec.CSIVolume("example.hcl", []byte(src))
	case "node_pool":
		_, err = tenantspec.NodePool("example.hcl", []byte(src))
	case "name":
		if strings.Contains(src, "\nlimit {") {
			_, err = tenantspec.Quota("example.hcl", []byte(src))
		} else {
			_, err = tenantspec.Namespace("example.hcl", []byte(src))
		}
	default:
		err = checkJobFile(dir, word, src)
	}
	return err
}

func checkAgentFile(dir, src string) error {
	path := filepath.Join(dir, "agent.hcl")
	if err := os.WriteFile(path, []byte(src), 0o600); err != nil {
		return err
	}
	c := config.Default()
	c.DataDir = dir
	c.Server.Enabled = true
	c.Server.BootstrapExpect = 1
	c.Client.Enabled = true
	if err := config.Load([]string{path}, c); err != nil {
		return err
	}
	_, err := c.Validate()
	return err
}

// parents names the block that the test puts around a fragment of a job file.
var parents = map[string]string{
	"group":          `job "example"`,
	"task":           `group "example"`,
	"network":        `group "example"`,
	"ephemeral_disk": `group "example"`,
	"volume":         `group "example"`,
	"constraint":     `group "example"`,
	"service":        `task "example"`,
	"config":         `task "example"`,
	"resources":      `task "example"`,
	"template":       `task "example"`,
}

// checkJobFile completes a fragment that begins with word, and runs `steppe job validate` on it. Warnings are errors.
func checkJobFile(dir, word, src string) error {
	for word != "job" && word != "variable" {
		parent, ok := parents[word]
		if !ok {
			return fmt.Errorf("cannot tell the kind of file that begins with %q: add it to checkExample or parents", word)
		}
		src = parent + " {\n" + src + "}\n"
		word, _, _ = strings.Cut(parent, " ")
	}
	file, diags := hclsyntax.ParseConfig([]byte(src), "example.hcl", hcl.InitialPos)
	if diags.HasErrors() {
		return diags
	}
	src = complete(src, file.Body.(*hclsyntax.Body))
	path := filepath.Join(dir, "job.hcl")
	if err := os.WriteFile(path, []byte(src), 0o600); err != nil {
		return err
	}
	var out, errOut bytes.Buffer
	if code := command.Run([]string{"job", "validate", path}, strings.NewReader(""), &out, &errOut); code != 0 || errOut.Len() > 0 {
		return errors.New(errOut.String())
	}
	return nil
}

// complete adds the tasks, drivers and images that an example leaves out for brevity.
// It works from the end of the text, so that the positions of earlier blocks stay valid.
func complete(src string, body *hclsyntax.Body) string {
	const (
		driver = "driver = \"docker\"\n"
		image  = "config { image = \"nginx\" }\n"
		task   = "task \"example\" {\n" + driver + image + "}\n"
	)
	for _, block := range slices.Backward(body.Blocks) {
		has := func(kind string) bool {
			return slices.ContainsFunc(block.Body.Blocks, func(b *hclsyntax.Block) bool { return b.Type == kind })
		}
		missing := ""
		if (block.Type == "job" || block.Type == "group") && !has("group") && !has("task") {
			missing = task
		}
		if block.Type == "task" && block.Body.Attributes["driver"] == nil {
			missing += driver
		}
		if block.Type == "task" && !has("config") {
			missing += image
		}
		end := block.CloseBraceRange.Start.Byte
		src = complete(src[:end]+missing+src[end:], block.Body)
	}
	return src
}
