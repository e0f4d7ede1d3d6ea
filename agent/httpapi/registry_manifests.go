package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

const indexType = "application/vnd.oci.image.index.v1+json"

// checkReference refuses what looks like a digest and is none.
func (q *registryRequest) checkReference() error {
	if strings.Contains(q.reference, ":") {
		return checkDigest(q.reference)
	}
	return nil
}

func (q *registryRequest) getManifest() error {
	if err := q.checkReference(); err != nil {
		return err
	}
	return q.read(registryPrefix, func(string) (answers.Answer, error) { // all count as one object, because manifests are not in the state
		m, err := call(q.request, &msg.RegistryManifest, q.about(q.reference))
		if err != nil {
			return answers.Answer{}, err
		}
		q.w.Header().Set(digestHeader, m.Digest)
		return q.document(m.MediaType, m.Body), nil
	})
}

func (q *registryRequest) document(mediaType string, body []byte) answers.Answer {
	return answers.Text(body, func(body []byte) error {
		q.w.Header().Set("Content-Type", mediaType)
		q.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		return q.write(body)
	})
}

func (q *registryRequest) putManifest() error {
	if err := q.checkReference(); err != nil {
		return err
	}
	body, err := q.rawBody(images.MaxManifestBytes)
	if e, ok := errors.AsType[*statusError](err); ok && e.status == http.StatusRequestEntityTooLarge {
		return &registryError{e.status, "MANIFEST_INVALID", err.Error()}
	}
	if err != nil {
		return err
	}
	if images.IsDigest(q.reference) && images.DigestOf(body) != q.reference {
		return &registryError{http.StatusBadRequest, "DIGEST_INVALID", "the manifest has the digest " + images.DigestOf(body)}
	}
	mediaType, _, _ := mime.ParseMediaType(q.r.Header.Get("Content-Type")) // without one, the manifest's own counts
	out, err := call(q.request, &msg.RegistryPush, &msg.RegistryPushRequest{
		WriteOptions: q.writeOptions(), Host: q.r.Host, Name: q.repository, Reference: q.reference, MediaType: mediaType, Body: body,
	})
	if model.CodeOf(err) == model.CodeNotFound {
		return &registryError{http.StatusBadRequest, "MANIFEST_BLOB_UNKNOWN", err.Error()}
	}
	if err != nil {
		return err
	}
	if out.Subject != "" {
		q.w.Header().Set("OCI-Subject", out.Subject)
	}
	return q.created("manifests", out.Digest)
}

func (q *registryRequest) deleteManifest() error {
	r := &msg.RegistryDeleteRequest{WriteOptions: q.writeOptions(), Name: q.repository, Reference: q.reference}
	_, err := call(q.request, &msg.RegistryDelete, r)
	if err == nil {
		q.w.WriteHeader(http.StatusAccepted)
	}
	return err
}

func (q *registryRequest) listTags() error {
	most, err := q.number("n")
	if err != nil {
		return err
	}
	out, err := call(q.request, &msg.RegistryList, q.about(""))
	if err != nil {
		return err
	}
	tags := slices.DeleteFunc(out.Tags, func(tag string) bool { return tag <= q.param("last") })
	if q.param("n") != "" && int64(len(tags)) > most {
		if tags = tags[:most]; len(tags) > 0 {
			q.w.Header().Set("Link", fmt.Sprintf(`<%s?n=%d&last=%s>; rel="next"`, q.pathOf("tags/list"), most, tags[most-1]))
		}
	}
	return q.writeJSON(map[string]any{"name": q.query.Namespace + "/" + q.repository, "tags": orEmpty(tags)})
}

func (q *registryRequest) listReferrers() error {
	if err := checkDigest(q.reference); err != nil {
		return err
	}
	return q.read(registryPrefix, q.referrers)
}

func (q *registryRequest) referrers(string) (answers.Answer, error) {
	out, err := call(q.request, &msg.RegistryList, q.about(q.reference))
	if err != nil {
		return answers.Answer{}, err
	}
	wanted, manifests := q.param("artifactType"), []json.RawMessage{}
	if wanted != "" {
		q.w.Header().Set("OCI-Filters-Applied", "artifactType")
	}
	for _, text := range out.Referrers {
		var entry struct{ ArtifactType string }
		if err := json.Unmarshal([]byte(text), &entry); err != nil {
			return answers.Answer{}, err
		}
		if wanted == "" || entry.ArtifactType == wanted {
			manifests = append(manifests, json.RawMessage(text))
		}
	}
	body, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": indexType, "manifests": manifests})
	return q.document(indexType, body), err
}
