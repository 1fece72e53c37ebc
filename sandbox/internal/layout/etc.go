package layout

// EtcFiles is all of /etc that is made up. Without a Gateway, the name server
// is unreachable, and a lookup fails at once.
var EtcFiles = map[string]string{
	"passwd":        "root:x:0:0:root:/:/usr/sbin/nologin\ntask:x:1000:1000:task:/tmp:/bin/sh\nnobody:x:65534:65534:nobody:/:/usr/sbin/nologin\n",
	"group":         "root:x:0:\ntask:x:1000:\nnogroup:x:65534:\n",
	"hosts":         "127.0.0.1 localhost sandbox\n::1 localhost\n",
	"hostname":      "sandbox\n",
	"nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
	"resolv.conf":   "nameserver " + GatewayAddress + "\n",
	// A mounted repository may belong to another user, and whoever mounted it chose it.
	"gitconfig": "[safe]\n\tdirectory = *\n",
}

// EtcShared is taken from the host: what programs there need to find each other.
var EtcShared = []string{"alternatives"}

// GatewayAddress is the name server in a sandbox's /etc/resolv.conf. It is from the
// range that RFC 2544 reserves, so no real host has it.
const GatewayAddress = "198.18.0.1"
