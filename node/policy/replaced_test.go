package policy

import "testing"

func TestForgottenForbids(t *testing.T) {
	const (
		secret   = `forbid (principal, action == Action::"use", resource == Secret::"default/KEY");`
		exempted = `forbid (principal, action == Action::"use", resource == Secret::"default/KEY") unless { principal in Token::"ci" };`
		registry = `forbid (principal, action, resource is Registry);`
		host     = `permit (principal, action == Action::"connect", resource in Host::"a.test");`
	)
	for name, c := range map[string]struct {
		old, text string
		want      int
	}{
		"a permit alone":       {secret + registry, host, 2},
		"another forbid alone": {secret + host, registry, 1},
		"the first rules":      {"", secret, 0},
		"one is added":         {secret, host + "\n// a comment\n" + secret, 0},
		"one is removed":       {secret + host, host, 0},
		"one is edited":        {secret, exempted, 0},
		"all are removed":      {secret, "// none", 0},
		"there was no forbid":  {host, secret, 0},
	} {
		if got := ForgottenForbids(c.old, c.text); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
