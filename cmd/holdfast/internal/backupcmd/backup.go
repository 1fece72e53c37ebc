//go:build !clientonly

package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/backup"
	"holdfast/internal/bucket"
	"holdfast/internal/textfile"
	"holdfast/internal/units"
)

func BackupCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "backup", Short: "Back up and restore the cluster with its stored files",
		Long: `Back up and restore the cluster's state together with its inputs, outputs, logs,
images and workspace saves. Backups are encrypted, and those in one LOCATION share
their content and their key or passphrase.

LOCATION is a directory or s3://BUCKET/PREFIX. A bucket's credentials come from
AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or --instance-role.
AWS_REGION and AWS_CA_BUNDLE are also used.

A bucket may refuse to delete or overwrite objects, but damaged content then
cannot be repaired. A lifecycle rule may expire only locks/ and old versions.
One writer works on a location at a time. After changing the key of scheduled
backups, move their directory away or choose a new prefix.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(backupCreateCmd(a), backupListCmd(a), backupVerifyCmd(a), backupRestoreCmd(a), backupRestoreWorkspaceCmd(a), backupTakeOverCmd(a), backupHeldCmd(a), backupReleaseCmd(a))
	return c
}

// atLocation makes c a command whose argument is a location.
func atLocation(a *cli.App, c *cobra.Command, run func(context.Context, backup.Location) error) *cobra.Command {
	var config bucket.Config
	c.Flags().StringVar(&config.URL, "s3-url", "", "address of the S3 service (AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL; default Amazon S3)")
	c.Flags().BoolVar(&config.InstanceRole, "instance-role", false, "use this machine's role for S3 instead of keys")
	c.Flags().StringVar(&config.Encryption, "s3-encryption", "", "the server-side encryption that the bucket's policy demands: AES256, aws:kms or aws:kms:dsse")
	c.Flags().StringVar(&config.KMSKey, "s3-kms-key", "", "the ID or ARN of the KMS key for --s3-encryption")
	c.Args = cli.ExactArgs(1)
	c.RunE = func(c *cobra.Command, args []string) error {
		path, isBucket := strings.CutPrefix(args[0], "s3://")
		if !isBucket {
			if path == "" || strings.Contains(path, "://") || config != (bucket.Config{}) {
				return cli.Usagef("%q: want a directory, or s3://BUCKET/PREFIX, which alone takes --s3-url, --s3-encryption and --instance-role", path)
			}
			return run(c.Context(), backup.Directory(path, nil))
		}
		var prefix string
		config.Name, prefix, _ = strings.Cut(path, "/")
		b, err := openBucket(a, config)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		defer b.Close()
		return run(c.Context(), backup.Bucket(b, prefix))
	}
	return c
}

// openBucket ignores .env, which must not choose where credentials and backups go.
func openBucket(a *cli.App, c bucket.Config) (*bucket.Bucket, error) {
	env := func(key string) string { v, _ := a.Env(key); return v }
	c.URL = cmp.Or(c.URL, env("AWS_ENDPOINT_URL_S3"), env("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	c.Region, c.MetadataURL = cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION")), env(bucket.MetadataVariable)
	c.AccessKey, c.SecretKey, c.SessionToken = env("AWS_ACCESS_KEY_ID"), env("AWS_SECRET_ACCESS_KEY"), env("AWS_SESSION_TOKEN")
	if !c.InstanceRole && (c.AccessKey == "" || c.SecretKey == "") {
		return nil, errors.New("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --instance-role")
	}
	if path := env("AWS_CA_BUNDLE"); path != "" {
		pem, err := textfile.ReadFile(path, textfile.MaxSize)
		if err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
		c.CACert = string(pem)
	}
	return bucket.Open(c)
}

// byteProgress returns a line of progress for a copy, and the function that removes it.
func byteProgress(a *cli.App, what string) (backup.Progress, func()) {
	p := a.Progress(what)
	return func(done, total int64) {
		if p.On && p.Now().Sub(p.Shown) >= cli.Redraw {
			p.Show(fmt.Sprintf("%s %s of %s", what, units.FormatSize(done), units.FormatSize(total)))
		}
	}, p.Clear
}

func backupCreateCmd(a *cli.App) *cobra.Command {
	var keys newSecretFlags
	var opt backup.Options
	var withoutQuorum bool
	c := atLocation(a, &cobra.Command{
		Use: "create LOCATION", Short: "Add a backup of the running cluster to a directory or bucket",
		Long: `Add a backup while the cluster keeps working. Only content that LOCATION lacks is
copied, so an interrupted backup resumes. A share of the content that is already
there is verified, and replaced if it is damaged. If the cluster has lost some
content, the rest is backed up and the exit code is 1.

If the quorum is lost for good, --without-quorum backs up a surviving server's
state, and the content that the running servers hold. Keep that backup away from
the server's data directory. Stop the workers, whose tasks may still run, and then
restore it into a new cluster.`,
		Example: `  holdfast backup create --new-key-file backup.key /srv/backup
  holdfast backup create --key-file backup.key --keep 14 s3://backups/holdfast
  holdfast backup create --without-quorum --new-key-file rescue.key /srv/rescue`,
	}, func(ctx context.Context, loc backup.Location) error {
		if opt.Keep < 0 {
			return cli.Usagef("--keep must not be negative")
		}
		if withoutQuorum && opt.Keep > 0 {
			return cli.Usagef("--without-quorum takes no --keep: an earlier backup may have what this one lacks")
		}
		return a.With(func(cl *client.Client) error {
			status, err := cl.Cluster(ctx)
			if err != nil {
				return err
			}
			var source backup.Source = cl
			if withoutQuorum {
				source = cl.WithoutQuorum()
			}
			names, err := backup.Names(ctx, loc)
			if err != nil {
				return fmt.Errorf("list %s: %w", loc, err)
			}
			if len(names) > 0 && keys.newKeyFile != "" {
				return cli.Usagef("%s already has backups: pass their key with --key-file, or choose another location", loc)
			}
			secret, err := newSecret(a, keys, len(names) == 0)
			if err != nil {
				return err
			}
			var done func()
			opt.Series = fmt.Sprintf("%.8s", status.ClusterID)
			opt.Progress, done = byteProgress(a, "copying")
			created, err := backup.Create(ctx, loc, secret, source, opt)
			if done(); created == nil {
				if status.Leader == "" && !withoutQuorum {
					return fmt.Errorf("%w\nIf the quorum is lost for good, pass --without-quorum", err)
				}
				return err
			}
			a.WarnIfAny(created.Notice)
			if withoutQuorum {
				a.Warn(stopWorkersAdvice)
			}
			if created.Repaired > 0 {
				a.Warn("%d chunks in %s were damaged or gone, and were copied again. Check that storage, and verify the older backups.", created.Repaired, loc)
			}
			if created.Missing > 0 {
				err = errors.Join(err, fmt.Errorf("the backup lacks %d of %d chunks, which the cluster has lost: see 'holdfast cluster status'", created.Missing, created.Chunks))
			} else if !withoutQuorum {
				if err := cl.RecordBackup(ctx); err != nil {
					a.Warn("the time of the backup was not recorded: %s", cli.Clean(err.Error()))
				}
			}
			return errors.Join(err, damageError(created.Damaged), a.Emit(created, func() {
				a.Say("created backup %s in %s: %s of content, %s of it new", created.Name, loc, units.FormatSize(created.ContentBytes), units.FormatSize(created.CopiedBytes))
				for _, name := range created.Deleted {
					a.Say("deleted backup %s", name)
				}
			}))
		})
	})
	keys.add(c.Flags())
	c.Flags().IntVar(&opt.Keep, "keep", 0, "afterwards keep only this many of the backups that this command made of this cluster (default all)")
	c.Flags().BoolVar(&withoutQuorum, "without-quorum", false, "if there is no leader, back up what the responding server has, which may lack the latest changes")
	c.Flags().BoolVar(&opt.Recheck, "recheck", false, "read all the content that is already there instead of a share, and replace what is damaged; also report backups whose state or index is damaged")
	return c
}

// inRepository is atLocation for a command that reads backups.
func inRepository(a *cli.App, c *cobra.Command, run func(context.Context, backup.Location, *backup.Repository) error) *cobra.Command {
	var keys secretFlags
	keys.add(c.Flags())
	return atLocation(a, c, func(ctx context.Context, loc backup.Location) error {
		secret, err := secret(a, keys, false)
		if err != nil {
			return err
		}
		repo, err := backup.Open(ctx, loc, secret)
		if err != nil {
			return err
		}
		return run(ctx, loc, repo)
	})
}

// withBackup is inRepository for a command that works on one backup.
func withBackup(a *cli.App, c *cobra.Command, run func(context.Context, *backup.Backup) error) *cobra.Command {
	name := c.Flags().String("name", "", "the backup, as 'holdfast backup list' shows it (default the newest)")
	cluster := c.Flags().String("from-cluster", "", "use the newest backup of the cluster with this ID, if LOCATION has several")
	return inRepository(a, c, func(ctx context.Context, _ backup.Location, repo *backup.Repository) error {
		chosen, err := chooseBackup(ctx, repo, *name, *cluster)
		if err != nil {
			return err
		}
		b, err := repo.Load(ctx, chosen)
		if err != nil {
			return err
		}
		defer b.Close()
		return run(ctx, b)
	})
}

func chooseBackup(ctx context.Context, repo *backup.Repository, name, cluster string) (string, error) {
	if name != "" && cluster != "" {
		return "", cli.Usagef("pass either --name or --from-cluster")
	}
	if name != "" {
		return name, nil
	}
	name, err := repo.Newest(ctx, cluster)
	if _, several := errors.AsType[*backup.SeveralClustersError](err); several {
		return "", cli.Usagef("%w\nChoose one with --from-cluster, or a backup with --name", err)
	}
	return name, err
}

func backupListCmd(a *cli.App) *cobra.Command {
	return inRepository(a, &cobra.Command{
		Use: "list LOCATION", Short: "List the backups in a directory or bucket",
		Long: `List the backups, and read the index and the state of each. If one is damaged,
it is marked and the exit code is 1. MISSING CHUNKS is what the cluster had lost
when the backup was made. To check the content, use 'holdfast backup verify'.`,
		Example: "  holdfast backup list --key-file backup.key /srv/backup",
	}, func(ctx context.Context, _ backup.Location, repo *backup.Repository) error {
		all, failed := repo.InspectAll(ctx)
		t := a.Table("NAME", "CREATED", "CONTENT", "MISSING CHUNKS", "STATE")
		for _, b := range all {
			if b.Damage != "" {
				t.Row(b.Name, cli.Stamp(&b.CreatedAt), "-", "-", "DAMAGED")
			} else {
				t.Row(b.Name, cli.Stamp(&b.CreatedAt), units.FormatSize(b.ContentBytes), fmt.Sprint(b.Missing), "intact")
			}
		}
		list := map[string]any{"backups": append([]backup.Inspection{}, all...)}
		return errors.Join(failed, damageError(backup.Damaged(all)), a.Emit(list, func() { t.PrintThings(a.Out) }))
	})
}

// damageError is nil if no backup is damaged.
func damageError(damaged []backup.Inspection) error {
	if len(damaged) == 0 {
		return nil
	}
	var causes strings.Builder
	for _, b := range damaged {
		fmt.Fprintf(&causes, "  %s\n", b.Damage)
	}
	return fmt.Errorf("these backups are damaged and cannot be restored:\n%sCheck that storage. To drop a damaged backup, delete its .index and .hfsnap files in backups/", &causes)
}

// backupReport is the result of verifying or restoring a backup.
type backupReport struct {
	backup.Info
	Unusable  []client.StoredChunk `json:"unusable,omitempty"` // absent or damaged
	SentBytes int64                `json:"sent_bytes,omitempty"`

	Restored *client.RestoreReport `json:"restored,omitempty"`
	stillHeld
}

func (r backupReport) err(advice string) error {
	if len(r.Unusable) == 0 {
		return nil
	}
	return fmt.Errorf("%d chunks of backup %s are absent or damaged; --json lists them. %s", len(r.Unusable), r.Name, advice)
}

func verifyBackup(ctx context.Context, a *cli.App, b *backup.Backup) (r backupReport, err error) {
	progress, done := byteProgress(a, "verifying")
	defer done()
	r.Info = b.Info
	r.Unusable, err = b.Verify(ctx, progress)
	return r, err
}

func backupVerifyCmd(a *cli.App) *cobra.Command {
	return withBackup(a, &cobra.Command{
		Use: "verify LOCATION", Short: "Read a whole backup and check it",
		Long:    "Decrypt a backup's state and all its content, and check them against their\ndigests. No cluster is needed.",
		Example: "  holdfast backup verify --key-file backup.key /srv/backup",
	}, func(ctx context.Context, b *backup.Backup) error {
		r, err := verifyBackup(ctx, a, b)
		if err != nil {
			return err
		}
		verdict := "complete and authentic"
		if len(r.Unusable) > 0 {
			verdict = "incomplete"
		}
		return errors.Join(a.Emit(r, func() {
			a.Fields("Backup", r.Name, "State", units.FormatSize(b.State.Size), "Content", fmt.Sprintf("%s in %d chunks", units.FormatSize(r.ContentBytes), r.Chunks), "Verdict", verdict)
		}), r.err("'holdfast backup create --recheck' replaces those that the cluster still has"))
	})
}

func backupRestoreCmd(a *cli.App) *cobra.Command {
	var flags restoreFlags
	var contentOnly, incomplete bool
	const resumeAdvice = "Not all content was copied. To resume, run this command again with --name %s"
	c := &cobra.Command{
		Use: "restore LOCATION", Short: "Restore the cluster's state and stored files from a backup",
		Long: `Verify a backup, restore its state into a new cluster as 'holdfast snapshot
restore' does, and copy the content back. Repeating a restore only completes it.

Nothing that is restored runs, and the backup's buckets and alert sinks are not
used, until 'holdfast backup take-over'. So a drill leaves the original alone.
Content goes to this cluster's own storage.s3, or to its servers' disks. If it
does not fit there, pass --take-over, which comes before the copy.

With --content-only the state is left alone, and only content that the cluster
lacks is copied. That repairs lost files, also in a cluster in use.

` + onlyHelp,
		Example: `  holdfast backup restore --dry-run --key-file backup.key /srv/backup
  holdfast backup restore --only user:alice,secret:default/DB --key-file backup.key /srv/backup
  holdfast backup restore --key-file backup.key /srv/backup
  holdfast backup restore --yes --take-over --key-file backup.key s3://backups/holdfast`,
		PreRunE: func(*cobra.Command, []string) error { return flags.only.check() },
	}
	withBackup(a, c, func(ctx context.Context, b *backup.Backup) error {
		if contentOnly && flags.dryRun {
			return cli.Usagef("--content-only leaves the state alone, so it takes no --dry-run")
		}
		return a.With(func(cl *client.Client) (err error) {
			if flags.only.selected() {
				return restoreFromBackup(ctx, a, cl, b, flags.only.request(flags.dryRun, incomplete))
			}
			flags.source = sourceOf(a, c, b.Name)
			r := backupReport{Info: b.Info}
			if !contentOnly {
				if proceed, err := reviewBackup(ctx, a, cl, b, flags, incomplete); !proceed {
					return err
				}
				if r.Restored, err = replaceState(ctx, a, cl, b.State); err != nil {
					return err
				}
			}
			if err := takeOverIfAsked(ctx, a, cl, flags); err != nil {
				a.Warn(resumeAdvice, b.Name)
				return err
			}
			progress, done := byteProgress(a, "copying")
			r.SentBytes, r.Unusable, err = b.RestoreContent(ctx, cl, progress)
			if done(); err != nil {
				a.Warn(resumeAdvice, b.Name)
				return err
			}
			if !contentOnly || flags.takeOver {
				r.stillHeld = findHeld(ctx, a, cl)
				defer r.warn(a)
			}
			return errors.Join(a.Emit(r, func() { a.Say("restored backup %s; copied %s of content", r.Name, units.FormatSize(r.SentBytes)) }),
				r.err("Work that needs them stays queued: try --content-only with another backup"))
		})
	})
	flags.add(c.Flags())
	c.Flags().BoolVar(&contentOnly, "content-only", false, "keep the cluster's state, and copy only the content that it lacks")
	c.Flags().BoolVar(&incomplete, "allow-incomplete", false, "do not verify the content first, and restore even if some is absent or damaged")
	return c
}

// reviewBackup checks a backup, and reports whether to replace the state.
func reviewBackup(ctx context.Context, a *cli.App, cl *client.Client, b *backup.Backup, flags restoreFlags, incomplete bool) (bool, error) {
	proceed, err := reviewRestore(ctx, a, cl, flags, "backup "+b.Name, b.State)
	if !proceed || incomplete {
		return proceed, err
	}
	r, err := verifyBackup(ctx, a, b)
	err = cmp.Or(err, r.err("Nothing was changed. Choose another with --name, or pass --allow-incomplete"))
	return err == nil, err
}
