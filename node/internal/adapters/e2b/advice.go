package e2b

import (
	"encoding/json"
	"errors"
	"strings"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/work/interpreter"
)

const (
	// howToAllow follows the name of a host.
	howToAllow = " to network.allowOut, in Sandbox.create or updateNetwork"
	// buildHostsAdvice is for a build, which the SDKs cannot give hosts.
	buildHostsAdvice = "steps reach only the hosts of the template in fromTemplate or, with fromImage, of base: see 'holdfast template create --help'"
	// maxAdvisedBytes bounds an exception that is encoded again, which can make it six times as long.
	maxAdvisedBytes = 64 << 10
)

var (
	flagAdvice = lazyregexp.New(`(?m)add --allow-host ([^\s;]+(?: \(or .*?\))?).*$`)
	// failedLookUp finds the type of Python's exception, also as the cause of another.
	failedLookUp = lazyregexp.New(`(?m)^(?:socket\.)?gaierror: `)
)

// inSDKTerms rewrites the advice on denied hosts in a command's result for users of the SDKs.
func inSDKTerms(message string) string {
	return flagAdvice().ReplaceAllString(message, "add ${1}"+howToAllow)
}

// withLookUpAdvice explains an exception about a name: every allowed one resolves.
func withLookUpAdvice(e interpreter.Event) interpreter.Event {
	if e.Type != "error" || len(e.Line) > maxAdvisedBytes || !failedLookUp().MatchString(e.Traceback) {
		return e
	}
	e.Traceback += "\nThe sandbox resolves only the names of allowed hosts. To allow one, add it" + howToAllow + ".\n"
	line, _ := json.Marshal(object{"type": e.Type, "name": e.Name, "value": e.Value, "traceback": e.Traceback}) // only strings
	e.Line = append(line, '\n')
	return e
}

// withUploadAdvice explains a denied write, as with a signed URL.
func withUploadAdvice(err error) error {
	if p, ok := errors.AsType[*client.Problem](err); ok && client.IsConflict(err) && strings.HasSuffix(p.Detail, "permission denied") {
		p.Detail += ": this upload has only its user's permissions, so pass user: 'root', or make the path writable"
	}
	return err
}
