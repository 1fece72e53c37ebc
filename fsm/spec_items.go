package fsm

// Items says where the blob store has the values and inputs of an array's tasks.
type Items struct {
	Records string   `cbor:"1,keyasint"`           // a blob with a record for each element
	Content []string `cbor:"2,keyasint,omitempty"` // blobs that list the chunks of all their inputs
	// NeedSharing is set if some element's inputs fit only on a node that can share them.
	NeedSharing bool `cbor:"3,keyasint,omitempty"`

	Access []RemoteAccess `cbor:"39,keyasint,omitempty"` // of all their inputs that name URLs
}
