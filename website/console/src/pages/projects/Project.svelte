<!-- @component The jobs that one Compose project or directory has made. -->
<script lang="ts">
  import { SearchX } from 'lucide';
  import { get } from '../../api/client';
  import { jobURL, type Job } from '../../api/jobs';
  import { count } from '../../lib/format';
  import { links, projectOf } from '../../lib/links';
  import { instanceRows, jobRows, routeList } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import ExternalLink from '../../ui/ExternalLink.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Tabs from '../../ui/Tabs.svelte';
  import AppTab from '../apps/AppTab.svelte';
  import Crons from '../apps/Crons.svelte';
  import EditService from '../apps/EditService.svelte';
  import ReleaseNews from '../apps/ReleaseNews.svelte';
  import ShellButton from '../apps/ShellButton.svelte';
  import { appTabs, mainOf, mayChange, readApp } from '../apps/app';
  import Logs from '../instances/Logs.svelte';
  import JobTable from '../jobs/JobTable.svelte';
  import Story from '../timeline/Story.svelte';
  import Graph from './Graph.svelte';
  import ProjectActions from './ProjectActions.svelte';
  import { rowsOf } from './graph';

  let { name, namespace, tab }: { name: string; namespace: string; tab: string } = $props();
  const mostDrawn = 40;
  const jobs = jobRows(() => ({ namespace }));
  const routes = routeList(() => ({ namespace }));
  const members = $derived((jobs.data ?? []).filter((job) => projectOf(namespace, job.Set) === name));
  const ownRoutes = $derived((routes.data?.Routes ?? []).filter((route) => members.some((job) => job.ID === route.JobID)));
  const urls = $derived([...new Set(ownRoutes.map((route) => route.URL))].filter(Boolean));
  const { app, releases } = readApp(() => (members.length > 0 ? { Namespace: namespace, Name: name } : undefined));
  const services = $derived(app.data?.Services ?? []);
  const tabs = $derived([
    { id: '', label: 'Overview' },
    { id: 'logs', label: 'Logs', hidden: !session.may(namespace, 'read-logs', 'read-fs') },
    { id: 'timeline', label: 'Timeline' },
    ...appTabs,
  ]);
  const current = $derived(tabs.some(({ id }) => id === tab) ? tab : '');
  const main = $derived(mainOf(services));
  const ofMain = instanceRows(() => main !== undefined && main.Main && { namespace, job: main.Job });
  const instances = instanceRows(() => current === 'logs' && { namespace });
  const drawn = $derived(members.length <= mostDrawn);
  const definitions = query<Job[]>(() => drawn && !current && members.map((job) => job.ID).join('\n'), {
    load: (_, signal) => Promise.all(members.map((job) => get<Job>(jobURL(job), { signal }))),
  });
</script>

<Page title={name} trail={[{ label: 'Applications', href: '/ui/jobs' }]}>
  {#snippet details()}
    {#each urls.slice(0, 5) as address (address)}<ExternalLink href={address} />{/each}
    {#if members.length > 0}<span>A project of {count(members.length, 'application')} in the namespace {namespace}</span>{/if}
  {/snippet}
  {#snippet actions()}
    <ShellButton instances={ofMain.data ?? []} />
    {#if app.data && mayChange(app.data) && main}
      <EditService app={app.data} {services}>
        For anything else, <a href={links.run({ from: 'files', namespace, project: name })}>apply its files again</a>.
      </EditService>
    {/if}
    {#if members.length > 0 && session.may(namespace, 'submit-job')}<ProjectActions {name} {namespace} {members} />{/if}
  {/snippet}

  <Loaded query={jobs} what="the project">
    {#if members.length === 0}
      <Card>
        <Empty icon={SearchX} title="The namespace {namespace} has no project of this name">
          <p>A project is what one Compose file, or one <code>steppe apply</code> of a directory, has made.</p>
        </Empty>
      </Card>
    {:else}
      <ReleaseNews release={releases.data?.[0]} {namespace} />
      <Tabs {tabs} {current} href={(id) => links.project(namespace, name, id)} />
      {#if current === 'logs'}
        <Loaded query={instances} what="the instances">
          {#snippet children(all)}<Logs
              instances={all.filter(({ JobID }) => members.some((job) => job.ID === JobID))}
            />{/snippet}
        </Loaded>
      {:else if current === 'timeline'}
        <Story scope={{ namespace, app: name }} />
      {:else if current}
        <AppTab tab={current} {app} {releases} />
      {:else}
        {#if drawn}
          <Card flush>
            <Loaded query={definitions} what="the project's jobs">
              {#snippet children(all)}<Graph rows={rowsOf(all, members, ownRoutes)} />{/snippet}
            </Loaded>
          </Card>
        {:else}
          <p class="muted">A project of more than {mostDrawn} applications is not drawn.</p>
        {/if}
        <Card flush><JobTable rows={members} sortBy="Name" /></Card>
        {#if app.data && !app.data.Locked}<Crons app={app.data} {services} />{/if}
      {/if}
    {/if}
  </Loaded>
</Page>
