package images

import "slices"

// CachedObjects lists the objects of the blob store from which this node has unpacked images.
func (s *Service) CachedObjects() (objects []string) {
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	for _, e := range s.cache.entries {
		if e.filling == nil {
			objects = append(objects, e.Objects...)
		}
	}
	return objects
}

// DropCached removes the idle images that were unpacked from any of some objects, and
// such layers unless another image has them.
func (s *Service) DropCached(objects []string) {
	deleted := map[string]bool{}
	for _, object := range objects {
		deleted[object] = true
	}
	isDoomed := func(e *entry) bool {
		return s.cache.uses.Removable(e) && slices.ContainsFunc(e.Objects, func(object string) bool { return deleted[object] })
	}
	var dirs []string
	s.cache.mu.Lock()
	for _, e := range s.cache.entries {
		for ; e != nil && s.cache.entries[e.Key] == e && isDoomed(e); e = e.parent {
			s.cache.forget(e)
			dirs = append(dirs, e.dir)
		}
	}
	s.cache.mu.Unlock()
	for _, dir := range dirs {
		discard(dir)
	}
}
