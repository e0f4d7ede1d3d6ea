<script lang="ts">
  import { appURL, type AppStatus, type Release } from '../../api/apps';
  import { count, readable, shortImage } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import FoldedLog from '../instances/FoldedLog.svelte';
  import Promote from './Promote.svelte';
  import RollBack from './RollBack.svelte';
  import { isActive, mayChange } from './app';

  let { status }: { status: AppStatus } = $props();
  const app = $derived(status.Settings);
  const releases = query<Release[]>(() => appURL(app, 'releases'), {
    topics: ['Job'],
    busy: (all) => all.some((release) => isActive(release) || release.WatchedUntil),
  });
  const job = $derived(status.Kind === 'job' && status.Jobs?.[0]);

  /** codeOf names the commit of a release, or its images unless they are built from source code. */
  function codeOf({ Commit, Parts }: Release): string[] {
    const images = status.Kind === 'code' ? [] : (Parts ?? []).flatMap((part) => Object.keys(part.Images ?? {}));
    return Commit ? [`commit ${Commit.slice(0, 7)}`] : [...new Set(images.map(shortImage))];
  }
</script>

<Card title="Releases" flush>
  {#snippet actions()}
    <a class="small" href={links.app(app.Namespace, app.Name, 'timeline')}>All events</a>
    {#if job}<a class="small" href={links.job(app.Namespace, job, 'versions')}>Compare versions</a>{/if}
    {#if mayChange(app)}<Promote {app} /><RollBack {app} />{/if}
  {/snippet}
  <Loaded query={releases} what="the releases">
    {#snippet children(all)}
      <ol class="list">
        {#each all as release (release.Number)}
          <li class="stack tight">
            <div class="row apart">
              <div class="row">
                <h3>v{release.Number}</h3>
                <Status word={release.Status} tone={isActive(release) ? 'busy' : undefined} />
                {#if release.Status === 'live' && release.WatchedUntil}<Status word="watched" tone="busy" />{/if}
                {#if release.NoBackup}<Status word="without a backup" tone="warn" />{/if}
                <span>{readable(release.Reason)}</span>
              </div>
              {#if release.Status === 'replaced' && mayChange(app)}<RollBack {app} to={release.Number} />{/if}
            </div>
            <p class="small muted">
              <Time at={release.CreateTime} />{release.Author && ` by ${release.Author}`}{codeOf(release)
                .map((code) => ` · ${code}`)
                .join('')}
            </p>
            {#if release.Failure}<p>{readable(release.Failure)}</p>{/if}
            <FoldedLog label="Output" id={release.FailedAlloc} namespace={app.Namespace} task={release.FailedTask} />
            {#if release.Steps && release.Steps.length > 1}
              <details class="small" open={isActive(release)}>
                <summary>{count(release.Steps.length, 'step')}</summary>
                {#each release.Steps as step, i (i)}<p>{readable(step)}</p>{/each}
              </details>
            {/if}
          </li>
        {/each}
      </ol>
    {/snippet}
  </Loaded>
</Card>
