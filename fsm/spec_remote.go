package fsm

// Remote is the content of an input that names a URL, as it was at submission. An array's
// items store it as JSON.
type Remote struct {
	URL    string `cbor:"1,keyasint" json:"u"`
	SHA256 string `cbor:"2,keyasint,omitempty" json:"h,omitempty"` // as the submitter gave it
	// Version is a quoted ETag, an HTTP date or, for a prefix, the digest of its listing.
	Version string `cbor:"3,keyasint,omitempty" json:"v,omitempty"`
	Size    int64  `cbor:"4,keyasint,omitempty" json:"s,omitempty"` // from level 9, -1 if its server does not tell
	Ranges  bool   `cbor:"5,keyasint,omitempty" json:"r,omitempty"` // its server sends parts of it
	// Access is what reading it takes, including redirects. It is empty until the URL has been looked up.
	Access []RemoteAccess `cbor:"6,keyasint,omitempty" json:"a,omitempty"`
}

// RemoteAccess is what the policy must permit the submitter of a Remote.
type RemoteAccess struct {
	Host   string `cbor:"1,keyasint" json:"h"`                     // HOST:PORT
	Secret string `cbor:"2,keyasint,omitempty" json:"s,omitempty"` // with the key of a bucket or, from level 9, a host's token
}
