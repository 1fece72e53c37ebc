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

// DropCached removes the idle images that were unpacked from any of some objects.
func (s *Service) DropCached(objects []string) {
	deleted := map[string]bool{}
	for _, object := range objects {
		deleted[object] = true
	}
	var dirs []string
	s.cache.mu.Lock()
	for _, e := range s.cache.entries {
		if e.users == 0 && slices.ContainsFunc(e.Objects, func(object string) bool { return deleted[object] }) {
			s.cache.forget(e)
			dirs = append(dirs, e.dir)
		}
	}
	s.cache.mu.Unlock()
	for _, dir := range dirs {
		discard(dir)
	}
}
