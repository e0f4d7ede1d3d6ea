package jobspec

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/go-cty-funcs/cidr"
	"github.com/hashicorp/go-cty-funcs/crypto"
	"github.com/hashicorp/go-cty-funcs/encoding"
	"github.com/hashicorp/go-cty-funcs/filesystem"
	"github.com/hashicorp/go-cty-funcs/uuid"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/tryfunc"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	ctyyaml "github.com/zclconf/go-cty-yaml"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/hclmeter"
)

// commonFunctions are the same for all files.
var commonFunctions = sync.OnceValue(func() map[string]function.Function {
	all := map[string]function.Function{
		"abs": stdlib.AbsoluteFunc, "base64decode": encoding.Base64DecodeFunc, "base64encode": encoding.Base64EncodeFunc,
		"basename": filesystem.BasenameFunc, "bcrypt": hclmeter.Guard(crypto.BcryptFunc, checkBcrypt), "can": tryfunc.CanFunc,
		"ceil": stdlib.CeilFunc, "chomp": stdlib.ChompFunc, "chunklist": stdlib.ChunklistFunc, "cidrhost": cidr.HostFunc,
		"cidrnetmask": cidr.NetmaskFunc, "cidrsubnet": cidr.SubnetFunc, "cidrsubnets": cidr.SubnetsFunc,
		"coalesce": stdlib.CoalesceFunc, "coalescelist": stdlib.CoalesceListFunc, "compact": stdlib.CompactFunc,
		"concat": stdlib.ConcatFunc, "contains": stdlib.ContainsFunc, "convert": typeexpr.ConvertFunc,
		"csvdecode": hclmeter.Guard(stdlib.CSVDecodeFunc, checkCSV), "dirname": filesystem.DirnameFunc, "distinct": distinctFunc,
		"element": stdlib.ElementFunc, "flatten": stdlib.FlattenFunc, "floor": stdlib.FloorFunc,
		"format": hclmeter.Guard(stdlib.FormatFunc, checkFormat), "formatdate": stdlib.FormatDateFunc,
		"formatlist": hclmeter.Guard(stdlib.FormatListFunc, checkFormatList), "indent": hclmeter.Guard(stdlib.IndentFunc, checkIndent),
		"index": stdlib.IndexFunc, "join": hclmeter.Guard(stdlib.JoinFunc, checkJoin),
		"jsondecode": hclmeter.Guard(stdlib.JSONDecodeFunc, checkJSON), "jsonencode": stdlib.JSONEncodeFunc,
		"keys": stdlib.KeysFunc, "length": stdlib.LengthFunc, "log": stdlib.LogFunc, "lookup": stdlib.LookupFunc,
		"lower": stdlib.LowerFunc, "max": stdlib.MaxFunc, "md5": crypto.Md5Func, "merge": stdlib.MergeFunc,
		"min": stdlib.MinFunc, "parseint": stdlib.ParseIntFunc, "pow": stdlib.PowFunc, "range": stdlib.RangeFunc,
		"regex_replace": hclmeter.Guard(stdlib.RegexReplaceFunc, checkRegexReplace), "replace": hclmeter.Guard(stdlib.ReplaceFunc, checkReplace),
		"reverse": stdlib.ReverseListFunc, "rsadecrypt": crypto.RsaDecryptFunc, "setintersection": stdlib.SetIntersectionFunc,
		"setproduct": hclmeter.Guard(stdlib.SetProductFunc, checkSetProduct), "setunion": stdlib.SetUnionFunc,
		"sha1": crypto.Sha1Func, "sha256": crypto.Sha256Func, "sha512": crypto.Sha512Func, "signum": stdlib.SignumFunc,
		"slice": stdlib.SliceFunc, "sort": stdlib.SortFunc, "split": hclmeter.Guard(stdlib.SplitFunc, checkSplit), "strlen": stdlib.StrlenFunc,
		"strrev": stdlib.ReverseFunc, "substr": stdlib.SubstrFunc, "timeadd": stdlib.TimeAddFunc, "title": stdlib.TitleFunc,
		"trim": stdlib.TrimFunc, "trimprefix": stdlib.TrimPrefixFunc, "trimspace": stdlib.TrimSpaceFunc,
		"trimsuffix": stdlib.TrimSuffixFunc, "try": tryfunc.TryFunc, "upper": stdlib.UpperFunc,
		"urlencode": encoding.URLEncodeFunc, "uuidv4": uuid.V4Func, "uuidv5": uuid.V5Func, "values": stdlib.ValuesFunc,
		"yamldecode": hclmeter.Guard(ctyyaml.YAMLDecodeFunc, checkYAML), "yamlencode": ctyyaml.YAMLEncodeFunc, "zipmap": stdlib.ZipmapFunc,
	}
	return guarded(all)
})

func guarded(all map[string]function.Function) map[string]function.Function {
	for name, f := range all {
		all[name] = convertingLists(f)
	}
	return hclmeter.GuardNumbers(all)
}

// functions returns the functions of the job language. They read files, relative to baseDir, only if fs is true.
func functions(fs bool, baseDir string) map[string]function.Function {
	all := map[string]function.Function{
		"abspath": filesystem.AbsPathFunc, "file": hclmeter.Guard(filesystem.MakeFileFunc(baseDir, false), checkFile(baseDir)),
		"filebase64": hclmeter.Guard(filesystem.MakeFileFunc(baseDir, true), checkFile(baseDir)), "fileexists": filesystem.MakeFileExistsFunc(baseDir),
		"fileset": filesystem.MakeFileSetFunc(baseDir), "pathexpand": filesystem.PathExpandFunc,
	}
	if confine.Active() {
		for _, name := range []string{"file", "filebase64", "fileexists", "fileset"} {
			all[name] = confined(all[name], baseDir)
		}
	}
	if !fs {
		for _, name := range fileFunctions {
			all[name] = hclmeter.Guard(all[name], func([]cty.Value) error {
				return fmt.Errorf("the function %s reads the machine's files, which is not allowed here", name)
			})
		}
	}
	maps.Copy(guarded(all), commonFunctions())
	return all
}

// fileFunctions read the machine's files.
var fileFunctions = []string{"abspath", "file", "filebase64", "fileexists", "fileset", "pathexpand"}

func (p *parser) checkPure(body *hclsyntax.Body) {
	impure := append([]string{"bcrypt", "uuidv4"}, fileFunctions...)
	_ = hclsyntax.VisitAll(body, func(node hclsyntax.Node) hcl.Diagnostics { // it has no diagnostics of its own
		if call, isCall := node.(*hclsyntax.FunctionCallExpr); isCall && slices.Contains(impure, call.Name) {
			p.diags.add(call.NameRange, "", "the function %s is not allowed here", call.Name)
		}
		return nil
	})
}
