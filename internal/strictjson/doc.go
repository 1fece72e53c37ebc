// Package strictjson decodes JSON that must say exactly one thing.
//
// encoding/json accepts documents that two readers can understand in two ways:
// a key twice (the last wins), a key in another case ("Command" fills
// command), bytes that are not UTF-8 and lone surrogates (silently replaced),
// null (silently nothing). Whoever checks such a document before us, or audits
// it after us, may have read something else. Decode refuses all of these, and
// unknown fields, wrong kinds of value, deep nesting and trailing data, and
// says where.
//
// Parsing is done by encoding/json/v2. This package adds the limits, the
// refusal of null, and error messages that do not mention Go types.
package strictjson
