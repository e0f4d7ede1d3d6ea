<script lang="ts">
  import type { App, Release } from '../../api/apps';
  import { count, withInstanceNames } from '../../lib/format';
  import { links } from '../../lib/links';
  import type { Query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import RollBack from './RollBack.svelte';
  import { isActive, mayChange } from './app';

  let { app, releases, job }: { app: App; releases: Query<Release[]>; job?: string } = $props();
  const imagesOf = (release: Release) => [...new Set(release.Parts?.flatMap((part) => Object.keys(part.Images ?? {})))];
</script>

<Card title="Releases of {app.Name}" flush>
  {#snippet actions()}
    {#if job}<a class="small" href={links.job(app.Namespace, job, 'versions')}>Compare versions</a>{/if}
    {#if mayChange(app)}<RollBack {app} />{/if}
  {/snippet}
  <Loaded query={releases} what="the releases">
    {#snippet children(all)}
      <ol class="list">
        {#each all as release (release.Number)}
          <li class="stack tight">
            <div class="row">
              <h3>v{release.Number}</h3>
              <Status word={release.Status} tone={isActive(release) ? 'busy' : undefined} />
              {#if release.NoBackup}<Status word="without a backup" tone="warn" />{/if}
              <span class="grow">{release.Reason}</span>
              {#if release.Status === 'replaced' && mayChange(app)}<RollBack {app} to={release.Number} />{/if}
            </div>
            <p class="small muted">
              <Time at={release.CreateTime} />{release.Author && ` by ${release.Author}`}{imagesOf(release)
                .map((image) => ` · ${image}`)
                .join('')}
            </p>
            {#if release.Failure}<p>{withInstanceNames(release.Failure)}</p>{/if}
            {#if release.Steps && release.Steps.length > 1}
              <details class="small" open={isActive(release)}>
                <summary>{count(release.Steps.length, 'step')}</summary>
                {#each release.Steps as step, i (i)}<p>{step}</p>{/each}
              </details>
            {/if}
          </li>
        {/each}
      </ol>
    {/snippet}
  </Loaded>
</Card>
