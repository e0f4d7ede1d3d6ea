package kinds

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"reflect"

	"google.golang.org/protobuf/encoding/protowire"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	kjson "sigs.k8s.io/json"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/custom"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/internal/seq"
)

// maxFindings bounds the unknown fields and the causes that one answer names.
const maxFindings = 100

const (
	// maxProtobufFields limits the strings and messages in a protobuf body, because a two-byte field can decode to a struct of
	// hundreds of bytes.
	maxProtobufFields = 100_000
	// protobufLevels is the maximum nesting depth. No kind nests that deeply.
	protobufLevels = 32
)

func badRequest(format string, args ...any) error {
	return apierrors.NewBadRequest(fmt.Sprintf(format, args...))
}

func failure(code int32, reason metav1.StatusReason, format string, args ...any) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: code, Reason: reason, Message: fmt.Sprintf(format, args...)}}
}

func unsupported(format string, args ...any) error {
	return failure(http.StatusUnsupportedMediaType, metav1.StatusReasonUnsupportedMediaType, format, args...)
}

// isProtobuf reports whether a body is protobuf rather than JSON, into which YAML has been turned. Any other encoding is an error.
func isProtobuf(contentType string) (bool, error) {
	media, _, _ := mime.ParseMediaType(contentType)
	if contentType == "" || media == runtime.ContentTypeJSON || media == runtime.ContentTypeYAML || media == runtime.ContentTypeProtobuf {
		return media == runtime.ContentTypeProtobuf, nil
	}
	return false, unsupported("the body is of the type %q: send %s or %s", contentType, runtime.ContentTypeJSON, runtime.ContentTypeProtobuf)
}

// Decode reads a JSON or protobuf body, and sets no defaults. strict has a text for each unknown or repeated field.
// Unknown fields are dropped.
func (r *Resource) Decode(contentType string, body []byte) (o Object, strict []string, err error) {
	switch protobuf, refusal := isProtobuf(contentType); {
	case refusal != nil:
		return nil, nil, refusal
	case protobuf && r.empty == nil && !r.is(DefinitionKind) && !r.is(APIServiceKind):
		return nil, nil, unsupported("a %s has no form in protobuf: send %s", r.Kind, runtime.ContentTypeJSON)
	case protobuf:
		o, err = r.decodeProtobuf(body)
	default:
		o, strict, err = r.decodeJSON(body)
	}
	if err != nil {
		return nil, nil, badRequest("the body cannot be read as a %s: %v", r.Kind, err)
	}
	return o, strict, nil
}

// checkKind checks that an object's apiVersion and kind match the resource. Missing ones are accepted.
func (r *Resource) checkKind(t metav1.TypeMeta) error {
	if t.Kind != "" && t.Kind != r.Kind {
		return fmt.Errorf("its kind is %q", t.Kind)
	}
	if t.APIVersion != "" && t.APIVersion != r.APIVersion() {
		return fmt.Errorf("its apiVersion is %q, and that of the request is %q", t.APIVersion, r.APIVersion())
	}
	return nil
}

func (r *Resource) decodeJSON(body []byte) (o Object, strict []string, err error) {
	object, found, err := jsontree.ParseMap(body)
	if err != nil {
		return nil, nil, err
	}
	var head metav1.PartialObjectMetadata
	if err := jsontree.Measure(object, r.goType()); err != nil {
		return nil, nil, err
	}
	if err := jsontree.Measure(object["metadata"], reflect.TypeOf(head.ObjectMeta)); err != nil {
		return nil, nil, err
	}
	unknown, err := kjson.UnmarshalStrict(jsontree.Encode(jsontree.Only(object, "apiVersion", "kind", "metadata")), &head)
	if err == nil {
		err = r.checkKind(head.TypeMeta)
	}
	if err != nil {
		return nil, nil, err
	}
	if r.empty != nil {
		o = r.empty()
		if found, err = kjson.UnmarshalStrict(body, o); err != nil {
			return nil, nil, err
		}
	} else {
		found = append(found, unknown...)
		object["metadata"] = jsontree.Of(&head.ObjectMeta)
		pruned := r.schema().Prune(object)
		for _, path := range pruned[:min(len(pruned), maxFindings)] {
			found = append(found, fmt.Errorf("unknown field %q", path))
		}
		o = &unstructured.Unstructured{Object: object}
	}
	o.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	return o, texts(found), nil
}

func texts(errs []error) []string {
	if len(errs) == 0 {
		return nil
	}
	return seq.Map(errs[:min(len(errs), maxFindings)], error.Error)
}

// unwrap opens Kubernetes' envelope of a protobuf message.
func unwrap(body []byte) (*runtime.Unknown, error) {
	message, ok := bytes.CutPrefix(body, []byte("k8s\x00"))
	if !ok {
		return nil, errors.New("it lacks the prefix of Kubernetes' protobuf")
	}
	envelope := new(runtime.Unknown)
	return envelope, envelope.Unmarshal(message)
}

func (r *Resource) decodeProtobuf(body []byte) (Object, error) {
	envelope, err := unwrap(body)
	if err != nil {
		return nil, err
	}
	if err := r.checkKind(metav1.TypeMeta{APIVersion: envelope.APIVersion, Kind: envelope.Kind}); err != nil {
		return nil, err
	}
	if r.empty == nil {
		return r.decodeUntyped(envelope.Raw)
	}
	levels, limit := protobufLevels, maxProtobufFields
	hasValues := r.is("ConfigMap") || r.is("Secret")
	if hasValues {
		levels = 2 // do not count inside the values, which may themselves be protobuf
		limit *= 3 // each map entry counts as three fields: itself, its key and its value
	}
	if countFields(envelope.Raw, levels) > limit {
		return nil, fmt.Errorf("it has more than %d fields: send JSON", limit)
	}
	if !hasValues && hasHugeQuantity(envelope.Raw) {
		return nil, errors.New("a quantity has too many digits; if that is no quantity, send JSON")
	}
	o := r.New()
	if err := o.(interface{ Unmarshal([]byte) error }).Unmarshal(envelope.Raw); err != nil {
		return nil, err
	}
	return o, jsontree.Measure(jsontree.Of(o), r.goType())
}

func (r *Resource) decodeUntyped(message []byte) (Object, error) {
	if countFields(message, 2) > maxProtobufFields { // the lists of the metadata
		return nil, fmt.Errorf("it has more than %d fields", maxProtobufFields)
	}
	tree, err := custom.ReadProtobuf(r.Kind, message)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	o, _, err := r.decodeJSON(body)
	return o, err
}

// countFields counts the strings and messages in a protobuf message. It tries to parse every string as a message, and is at
// least as lenient as the decoder, so it may overcount but never undercounts.
func countFields(message []byte, levels int) (n int) {
	varint := func() (value uint64) {
		for shift, more := 0, true; more && len(message) > 0; shift += 7 {
			value |= uint64(message[0]&0x7f) << shift
			more, message = message[0] >= 0x80, message[1:]
		}
		return value
	}
	for levels > 0 && len(message) > 0 {
		var size uint64
		kind := protowire.Type(varint() & 7)
		switch kind {
		case protowire.VarintType:
			varint()
		case protowire.Fixed32Type:
			size = 4
		case protowire.Fixed64Type:
			size = 8
		case protowire.BytesType:
			size = varint()
		case protowire.StartGroupType, protowire.EndGroupType:
		default:
			return n
		}
		if size > uint64(len(message)) {
			return n
		}
		if kind == protowire.BytesType {
			n += 1 + countFields(message[:size], levels-1)
		}
		message = message[size:]
	}
	return n
}

// hasHugeQuantity reports whether a protobuf message contains a quantity that would be slow to parse. It checks every message
// whose only field is a string.
func hasHugeQuantity(message []byte) bool {
	const firstString, enough = 0x0a, 200
	for i, c := range message {
		if c != firstString {
			continue
		}
		size, n := binary.Uvarint(message[i+1:])
		if n > 0 && size <= uint64(len(message)-i-1-n) && jsontree.HugeNumber(string(message[i+1+n:][:min(size, enough)])) {
			return true
		}
	}
	return false
}

// DecodeDeleteOptions reads the body of a deletion, which may be empty.
func DecodeDeleteOptions(contentType string, body []byte) (*metav1.DeleteOptions, error) {
	options := new(metav1.DeleteOptions)
	if len(bytes.TrimSpace(body)) == 0 {
		return options, nil
	}
	protobuf, err := isProtobuf(contentType)
	if err != nil {
		return nil, err
	}
	var envelope *runtime.Unknown
	if !protobuf {
		err = kjson.UnmarshalCaseSensitivePreserveInts(body, options)
	} else if envelope, err = unwrap(body); err == nil {
		options.Kind = envelope.Kind
		err = options.Unmarshal(envelope.Raw)
	}
	if err == nil && options.Kind != "" && options.Kind != "DeleteOptions" {
		err = fmt.Errorf("its kind is %q", options.Kind)
	}
	if err != nil {
		return nil, badRequest("the body cannot be read as DeleteOptions: %v", err)
	}
	return options, nil
}
