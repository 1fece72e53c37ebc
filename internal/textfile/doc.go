// Package textfile reads the files that people write for holdfast.
//
// [Read] and [ReadFile] return plain text, [Unmarshal] decodes one YAML
// document, a [Decoder] decodes a stream of JSON or YAML values, [ParseEnv]
// reads a .env file and [TableOptions.Read] a CSV, TSV or JSON table.
// All of them read UTF-8, and UTF-16 that has a byte order mark, with any line
// ending. They use bounded memory, and report bad input as an [*Error]. Errors
// name keys but not the values of string fields, which may be secret.
// Files that stored data depends on go through [DecodeStored] first.
//
// JSON follows the rules of the HTTP API (package strictjson). YAML decoding is
// driven by the Go type, so a new struct field needs no code here:
//
//   - A field's key is its yaml tag, or else its json tag. Embedded structs
//     without a key are inlined. Unknown and duplicate keys are errors.
//   - A YAML scalar decoded into a string keeps its text: 007 stays "007".
//   - An integer whose key ends in "bytes" or "_bps" accepts a unit: 512MiB.
//   - An [encoding.TextUnmarshaler] gets the scalar's text; []byte is base64.
//   - A null field keeps its default. Null in a list or map is an error.
package textfile
