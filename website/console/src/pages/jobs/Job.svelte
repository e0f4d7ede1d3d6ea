<script lang="ts">
  import { path, url } from '../../api/client';
  import type { JobRow } from '../../api/cluster';
  import { jobURL, type Deployment, type Job } from '../../api/jobs';
  import { objectsURL, type ObjectRow } from '../../api/objects';
  import { links, projectOf } from '../../lib/links';
  import { instanceRows, routeList } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Tabs, { type Tab } from '../../ui/Tabs.svelte';
  import Story from '../timeline/Story.svelte';
  import Why from '../why/Why.svelte';
  import Addresses from './Addresses.svelte';
  import Definition from './Definition.svelte';
  import JobActions from './JobActions.svelte';
  import JobLogs from './JobLogs.svelte';
  import Regions from './Regions.svelte';
  import Rollout from './Rollout.svelte';
  import Summary from './Summary.svelte';
  import Versions from './Versions.svelte';
  import { hasInstances, isTemplate, stateOf } from './state';

  let { name, namespace, tab }: { name: string; namespace: string; tab: string } = $props();
  const id = $derived({ ID: name, Namespace: namespace });
  const scope = () => ({ namespace, job: name });
  const about = () => name;
  const job = query<Job>(() => jobURL(id), { topics: ['Job'], about });
  const rows = query<JobRow[]>(() => url('/v1/standing/jobs', scope()), {
    topics: ['Job', 'Allocation', 'Deployment', 'Evaluation'],
    about,
  });
  const instances = instanceRows(scope);
  const routes = routeList(scope);
  const objects = query<ObjectRow[]>(() => objectsURL(scope()), { minor: true });
  const source = $derived(objects.data?.[0]);
  const row = $derived(job.data && rows.data?.[0]);
  const deployment = query<Deployment | null>(() => (row?.Deployment ? path`/v1/deployment/${row.Deployment.ID}` : undefined), {
    topics: ['Deployment'],
    about,
  });
  const state = $derived(row && stateOf(row));
  const ownRoutes = $derived(routes.data && (routes.data.Routes ?? []));
  const appName = $derived(row && (job.data?.Meta?.['steppe.app'] || projectOf(namespace, row.Set) || row.ParentID || name));

  const tabs: Tab[] = $derived([
    { id: '', label: 'Overview' },
    { id: 'logs', label: 'Logs', hidden: !session.may(namespace, 'read-logs', 'read-fs') || (row && isTemplate(row)) },
    { id: 'timeline', label: 'Timeline' },
    { id: 'why', label: 'Why', hidden: row && isTemplate(row) },
    { id: 'versions', label: 'Versions' },
    { id: 'definition', label: 'Definition' },
  ]);
  // Nomad's addresses name further tabs. All but one of them are parts of the overview.
  const current = $derived(tab === 'evaluations' ? 'why' : (tabs.find((t) => t.id === tab && !t.hidden)?.id ?? ''));
  const trail = $derived([
    { label: 'Jobs', href: '/ui/jobs' },
    ...(row?.ParentID ? [{ label: row.ParentID, href: links.job(namespace, row.ParentID) }] : []),
  ]);

  // These were tabs of a job, and are now those of its app.
  $effect(() => {
    if (appName && ['releases', 'variables', 'domains', 'data'].includes(tab)) {
      router.replace(links.app(namespace, appName, tab) + location.search);
    }
  });
</script>

<Page title={name} {trail}>
  {#snippet badges()}
    {#if state && !rows.stale}<Status word={state.word} tone={state.tone} />{/if}
    {#if namespace !== 'default'}<Status word={namespace} tone="neutral" plain />{/if}
  {/snippet}
  {#snippet details()}
    {#if row}
      <Addresses urls={ownRoutes?.map((route) => route.URL).filter(Boolean)} instances={instances.data ?? []} />
      {#if hasInstances(row)}<span>
          {row.Running}{row.Running < row.Wanted ? ` of ${row.Wanted}` : ''} running
        </span>{/if}
      {#if appName}<p>A job of <a href={links.app(namespace, appName)}>the app {appName}</a></p>{/if}
      {#if source}<p>Converted from <a href={links.object(source)}>{source.Kind} {source.Name}</a></p>{/if}
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if job.data && row}<JobActions job={job.data} {row} instances={instances.data ?? []} />{/if}
  {/snippet}

  <Loaded query={job} what="the job {name}">
    {#snippet children(data)}
      <Loaded query={rows} what="its status">
        {#if row && state}
          {#if state.detail && state.tone !== 'busy' && current !== 'why'}
            <Notice tone={state.tone}>
              {state.detail}
              {#snippet actions()}
                {#if state.needsAttention && row.Version > 0 && current !== 'versions' && session.may(namespace, 'submit-job')}
                  <Button label="Roll back" small href={links.job(namespace, name, 'versions')} />
                {/if}
                {#if row.Unplaced > 0}
                  <Button label="Find out why" small href={links.job(namespace, name, 'why')} />
                {:else if state.needsAttention && current !== 'logs' && !tabs[1]?.hidden}
                  <Button label="Read the logs" small href={links.job(namespace, name, 'logs')} />
                {/if}
              {/snippet}
            </Notice>
          {/if}
          <Tabs {tabs} {current} href={(id) => links.job(namespace, name, id)} />
          {#if deployment.data && ['', 'versions'].includes(current)}<Rollout job={data} deployment={deployment.data} />{/if}
          {#if current === 'logs'}
            <JobLogs job={data} {instances} />
          {:else if current === 'timeline'}
            <Story scope={{ namespace, app: row.ParentID || name }} />
          {:else if current === 'why'}
            <Why job={data} />
          {:else if current === 'versions'}
            <Versions job={data} />
          {:else if current === 'definition'}
            <Definition job={data} />
          {:else}
            {#if data.Multiregion && !row.ParentID && !data.Meta?.['steppe.app']}<Regions
                job={data}
                names={data.Multiregion.Regions.map((each) => each.Name)}
              />{/if}
            <Summary job={data} {row} {instances} hasRoutes={(ownRoutes ?? []).length > 0} />
          {/if}
        {/if}
      </Loaded>
    {/snippet}
  </Loaded>
</Page>
