"""The conformance cases of cel-spec, as rules that are true if the result is the expected one."""

import base64
import json
import math
import re
import subprocess

# The other files need protobuf messages, a type checker, or libraries that Kubernetes lacks.
FILES = (
    "basic comparisons conversions fields fp_math integer_math lists logic macros macros2 "
    "optionals parse plumbing string string_ext timestamps"
).split()
NEEDS_PROTOBUF = re.compile(r"TestAllTypes|protobuf\.(?!Duration\b(?!{)|Timestamp\b(?!{))")
EXPORT = """
import {tests} from "@bufbuild/cel-spec/testdata/conformance.js";
const negativeZero = (_, value) => (Object.is(value, -0) ? "-0" : value);
console.log(JSON.stringify(tests, negativeZero));
"""


class Unsupported(Exception):
    """A value that no expression can write."""


def literal(value):
    """The source of a `cel.expr.Value`."""
    ((kind, inner),) = value.items()
    match kind:
        case "nullValue":
            return "null"
        case "boolValue":
            return json.dumps(inner)
        case "int64Value" | "typeValue":
            return inner
        case "uint64Value":
            return f"{inner}u"
        case "doubleValue":
            return repr(float(inner)) if math.isfinite(float(inner)) else f"double('{inner}')"
        case "stringValue":
            return json.dumps(inner, ensure_ascii=False)
        case "bytesValue":
            return "b'" + "".join(f"\\x{byte:02x}" for byte in base64.b64decode(inner)) + "'"
        case "listValue":
            return "[" + ", ".join(map(literal, inner.get("values", []))) + "]"
        case "mapValue":
            entries = inner.get("entries", [])
            pairs = (f"{literal(one['key'])}: {literal(one['value'])}" for one in entries)
            return "{" + ", ".join(pairs) + "}"
    raise Unsupported(kind)


def rule(case):
    """The rule of a case, and whether it must fail with an error instead of being true."""
    source = f"({case['expr']}\n)"
    for name, binding in case.get("bindings", {}).items():
        if not name.isidentifier() or name in ("true", "false", "null"):
            raise Unsupported(name)
        source = f"[{literal(binding['value'])}].map({name}, {source})[0]"
    if "evalError" in case:
        return f"[{source}].size() == 1", True

    wanted = literal(case.get("value", {"boolValue": True}))
    test = "result != result" if "NaN')" in wanted else f"result == {wanted}"
    # The estimated cost of `==` on two computed types has no bound.
    return f"[{source}].all(result, {test} && type(result) in [type({wanted})])", False


def cases(directory):
    """Yields the name, the rule and the expected failure of each case. `directory` has the
    package in its node_modules."""
    line = ["node", "--input-type=module", "--eval", EXPORT]
    files = json.loads(subprocess.run(line, cwd=directory, check=True, capture_output=True).stdout)
    for file in files["suites"]:
        for section in file["suites"] if file["name"] in FILES else []:
            for case in (test["original"] for test in section.get("tests", [])):
                if case.get("checkOnly") or NEEDS_PROTOBUF.search(case["expr"]):
                    continue
                try:
                    yield f"{file['name']}/{section['name']}/{case['name']}", *rule(case)
                except Unsupported:
                    continue
