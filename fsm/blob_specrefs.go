package fsm

// AddRefs adds everything in the blob store that a task with this spec would read.
func (s *Spec) AddRefs(refs Refs) {
	namespace := NamespaceName(s.Shape.Namespace)
	refs.Blob(namespace, s.StdinBlob)
	for _, in := range s.Inputs {
		refs.Blob(namespace, in.Blob)
		refs.Outputs(namespace, in.Task)
	}
	if s.Image != nil {
		refs.Blob(namespace, s.Image.Blob)
	}
	if s.Items != nil {
		refs.Blob(namespace, s.Items.Records)
		for _, digest := range s.Items.Content {
			refs.Blob(namespace, digest)
		}
	}
	if s.Save != nil {
		refs.Blob(namespace, s.Save.Blob)
	}
}
