package backup

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// VersionsWarning returns a warning if deleting old backups may free no space because the bucket keeps old object versions, and "" otherwise.
func (s *Site) VersionsWarning(ctx context.Context) string {
	const remedy = "Give it a lifecycle rule that expires noncurrent versions, after 30 days for example."
	bucket, ok := s.store.(*s3Store)
	if !ok {
		return ""
	}
	versioning, err := bucket.client.GetBucketVersioning(ctx, bucket.bucket)
	switch {
	case minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented:
		return ""
	case err != nil:
		return "The bucket does not tell these credentials whether it keeps versions. If it does, deleting old backups frees no space. " + remedy
	case !versioning.Enabled():
		return ""
	}
	rules, err := bucket.client.GetBucketLifecycle(ctx, bucket.bucket)
	if err == nil && slices.ContainsFunc(rules.Rules, bucket.expiresVersions) {
		return ""
	}
	return "The bucket keeps versions, so deleting old backups frees no space. " + remedy
}

func (s *s3Store) expiresVersions(r lifecycle.Rule) bool {
	covers := strings.HasPrefix(s.prefix, cmp.Or(r.RuleFilter.Prefix, r.Prefix)) && r.RuleFilter.Tag.IsEmpty() && r.RuleFilter.And.IsEmpty()
	expiry := r.NoncurrentVersionExpiration
	return r.Status == "Enabled" && covers && expiry.NoncurrentDays > 0 && expiry.NewerNoncurrentVersions == 0
}
