package fsm

// earlierWorkspaceCPUMillis is what a durable workspace reserves below PackingLevel. A worker
// of an older release does not start it without that.
const earlierWorkspaceCPUMillis = 1

// WorkspaceShape is Shape.Bursting for the cluster's feature level.
func (s *State) WorkspaceShape(asked Shape) Shape {
	shape := asked.Bursting()
	if s.RequireLevel(PackingLevel, "").Code != OK {
		shape.CPUMillis = min(asked.CPUMillis, earlierWorkspaceCPUMillis)
	}
	return shape
}

// releaseWorkspaceCPUs follows a change of the feature level, or a restore. A workspace from
// before PackingLevel would otherwise keep out a task that wants all CPUs of its node.
func (m *machine) releaseWorkspaceCPUs() {
	if m.cluster.Level < PackingLevel {
		return
	}
	for w := range Workspaces.Scan(m, "", "") {
		t := m.tasks.get(w.Task)
		if t == nil || t.state.Terminal() || !t.shape.IsWorkspace() || t.shape.CPUMillis != earlierWorkspaceCPUMillis {
			continue
		}
		shape := t.shape.Shape
		shape.CPUMillis = 0
		encoded, _ := Marshal(shape)              // it was decoded from CBOR
		_ = m.replaceTaskSpec(t, encoded, t.spec) // a valid shape stays valid without CPUs
	}
}
