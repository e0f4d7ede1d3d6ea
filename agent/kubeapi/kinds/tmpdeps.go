package kinds

// Keeps the modules in go.mod until the files that use them exist. Delete this file then.
import (
	_ "github.com/evanphx/json-patch/v5"
	_ "k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	_ "k8s.io/apimachinery/pkg/util/managedfields"
	_ "k8s.io/apimachinery/pkg/util/strategicpatch"
	_ "k8s.io/client-go/util/jsonpath"
	_ "k8s.io/kube-openapi/pkg/validation/validate"
)
