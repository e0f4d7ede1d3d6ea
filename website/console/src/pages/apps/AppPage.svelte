<!-- @component The one page of an app. Its jobs and instances have pages of their own, one click deeper. -->
<script lang="ts">
  import { appURL, type AppStatus } from '../../api/apps';
  import { isAtWork } from '../../api/builds';
  import { sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import { toneOf } from '../../lib/tone';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Tabs from '../../ui/Tabs.svelte';
  import Time from '../../ui/Time.svelte';
  import Addresses from '../jobs/Addresses.svelte';
  import Story from '../timeline/Story.svelte';
  import AppActions from './AppActions.svelte';
  import AppLogs from './AppLogs.svelte';
  import AppNews from './AppNews.svelte';
  import AppOverview from './AppOverview.svelte';
  import AppShell from './AppShell.svelte';
  import Crons from './Crons.svelte';
  import Data from './Data.svelte';
  import Domains from './Domains.svelte';
  import Environment from './Environment.svelte';
  import Forks from './Forks.svelte';
  import Previews from './Previews.svelte';
  import Releases from './Releases.svelte';
  import Settings from './Settings.svelte';
  import WrittenFiles from './WrittenFiles.svelte';
  import { instancesOf, isActive } from './app';

  let { name, namespace, tab }: { name: string; namespace: string; tab: string } = $props();

  const isBusy = ({ Standing, Newest, Repository }: AppStatus) =>
    toneOf(Standing.Word) === 'busy' ||
    Boolean(Newest && (isActive(Newest) || Newest.WatchedUntil)) ||
    Boolean(Repository?.Previews?.some(isAtWork));
  const read = query<AppStatus>(() => appURL({ Name: name, Namespace: namespace }, 'status'), {
    topics: ['Job', 'Allocation', 'Deployment', 'Variable'],
    busy: isBusy,
  });
  const status = $derived(read.data);
  const isEmpty = $derived(!status?.Kind);
  const isDatabase = $derived(status?.Kind === 'database');
  const takesPreviews = $derived(!status?.PreviewOf && (isEmpty || status?.Kind === 'code' || Boolean(status?.Repository)));
  const tabs = $derived([
    { id: '', label: 'Overview' },
    { id: 'logs', label: 'Logs', hidden: isEmpty || !session.may(namespace, 'read-logs', 'read-fs') },
    { id: 'shell', label: 'Shell', hidden: isEmpty || !session.may(namespace, 'alloc-exec') },
    { id: 'releases', label: 'Releases', hidden: !status?.Newest },
    { id: 'variables', label: 'Variables' },
    { id: 'domains', label: 'Domains', hidden: isDatabase },
    { id: 'data', label: 'Data' },
    { id: 'cron', label: 'Cron', hidden: isEmpty || Boolean(status?.PreviewOf) },
    { id: 'previews', label: 'Previews', hidden: !takesPreviews },
    { id: 'forks', label: 'Forks', hidden: isEmpty || isDatabase || Boolean(status?.PreviewOf) },
    { id: 'settings', label: 'Settings' },
    { id: 'timeline', label: 'Timeline', hidden: tab !== 'timeline' },
  ]);
  const current = $derived(tabs.find(({ id, hidden }) => id === tab && !hidden)?.id ?? '');
  const copies = $derived(namespace.startsWith('fork-') ? 'Forks' : 'Previews');
  const trail = $derived([
    { label: 'Apps', href: links.apps },
    ...(status?.PreviewOf
      ? [{ label: `${copies} of ${status.Name}`, href: links.app(status.PreviewOf, status.Name, copies.toLowerCase()) }]
      : []),
  ]);
</script>

<Page title={status?.Name ?? name} {trail}>
  {#snippet badges()}
    {#if status && !read.stale}<Status word={status.Standing.Word} />{/if}
    <InNamespace {namespace} />
  {/snippet}
  {#snippet details()}
    {#if status}
      {const { Running, Wanted, Live } = $derived(status)}
      <Addresses urls={status.URLs ?? []} instances={instancesOf(status.Processes ?? [])} />
      {#if Running + Wanted > 0}<span>{Running}{Running < Wanted ? ` of ${Wanted}` : ''} running</span>{/if}
      {#if Live}<span>Release v{Live.Number}, <Time at={Live.CreateTime} /></span>{/if}
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if status && session.may(namespace, 'submit-job')}<AppActions {status} />{/if}
  {/snippet}

  <Loaded query={read} what="the app {name}">
    {#snippet children(status)}
      {const app = $derived(status.Settings)}
      <AppNews {status} tab={current} />
      <Tabs {tabs} {current} href={(id) => links.app(namespace, name, id)} />
      {#if app.Locked && !['', 'logs', 'shell', 'timeline'].includes(current)}
        <Notice title="It cannot be changed here">{sentence(app.Locked)}</Notice>
      {/if}
      {#if ['', 'data'].includes(current) && !isEmpty && !isDatabase && !app.Locked}<WrittenFiles {app} />{/if}
      {#if current === 'logs'}
        <AppLogs {status} />
      {:else if current === 'shell'}
        <AppShell {status} />
      {:else if current === 'releases'}
        <Releases {status} />
      {:else if current === 'variables'}
        <Environment {app} />
      {:else if current === 'domains'}
        <Domains {app} />
      {:else if current === 'data'}
        <Data {status} />
      {:else if current === 'cron'}
        <Crons {app} />
      {:else if current === 'previews'}
        <Previews {status} />
      {:else if current === 'forks'}
        <Forks {status} />
      {:else if current === 'settings'}
        <Settings {status} />
      {:else if current === 'timeline'}
        <Story scope={{ namespace, app: status.Name }} />
      {:else}
        <AppOverview {status} />
      {/if}
    {/snippet}
  </Loaded>
</Page>
