<script lang="ts">
  import { Trash2, Undo2 } from 'lucide';
  import { put, remove } from '../../api/client';
  import { trashURL, type Restored, type TrashEntry } from '../../api/trash';
  import { byNamespace, narrowed, type ListFilter } from '../../lib/filters';
  import { count, volumeName } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Switch from '../../ui/Switch.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import { namespacesFor } from '../variables/access';

  const nouns: Record<string, string> = {
    app: 'App',
    job: 'Job',
    variable: 'Variable',
    volume: 'Volume',
    namespace: 'Namespace',
  };
  const kindOf = (entry: TrashEntry) => entry.ObjectKey?.Kind ?? nouns[entry.Kind] ?? entry.Kind;
  const entries = query<TrashEntry[]>(() => '/v1/trash?namespace=*', { topics: ['Job', 'Variable'] });
  const filters: ListFilter<TrashEntry>[] = [{ param: 'kind', label: 'Kind', all: 'All kinds', of: kindOf }, byNamespace];
  const isOwn = (entry: TrashEntry) => /^steppe\/(sets|projects)\//.test(entry.Name);
  const listed = $derived(entries.data ?? []);
  const apps = $derived(new Set(listed.filter(({ Kind }) => Kind === 'app').map((app) => `${app.Namespace}/${app.Name}`)));
  const isPart = (entry: TrashEntry) => apps.has(`${entry.Namespace}/${entry.PartOf ?? ''}`);
  const isShown = (entry: TrashEntry) => (!isOwn(entry) || router.param('own')) && (!isPart(entry) || router.param('parts'));
  const all = $derived(listed.filter(isShown));
  const rows = $derived(narrowed(all, filters, (entry) => [entry.Name, kindOf(entry)]));
  let notes = $state<string[]>([]);

  function may(entry: TrashEntry, onVariable: string, onJob: string, onVolume: string): boolean {
    if (entry.Kind === 'volume') {
      return session.may(entry.Namespace, onVolume);
    }
    if (entry.Kind === 'variable') {
      return session.management || namespacesFor(onVariable).includes(entry.Namespace);
    }
    return session.may(entry.Namespace, 'submit-job', onJob);
  }

  async function undo(entry: TrashEntry): Promise<string> {
    const { Notes = [] } = await put<Restored>(trashURL(entry));
    notes = Notes.map((note) => `${entry.Name}: ${note}`);
    await session.check();
    return `${entry.Name} is back.`;
  }

  async function erase(entry: TrashEntry): Promise<string> {
    await remove(trashURL(entry));
    return `${entry.Name} is erased.`;
  }
</script>

{#snippet name(entry: TrashEntry)}
  <strong title={entry.Name}>{volumeName(entry.Name)}</strong>
  {#if entry.PartOf}<span class="muted">part of {entry.PartOf}</span>{/if}
  {#if entry.Collected}<span class="muted">finished</span>{/if}
  {#if entry.NodeName}<span class="muted">on {entry.NodeName}</span>{/if}
{/snippet}
{#snippet deleted(entry: TrashEntry)}<Time at={entry.DeleteTime} />{/snippet}
{#snippet expires(entry: TrashEntry)}<Time at={entry.ExpireTime} />{/snippet}
{#snippet buttons(entry: TrashEntry)}
  {#if may(entry, 'write', 'register-job', 'host-volume-create')}
    <Action label="Bring back {entry.Name}" icon={Undo2} small iconOnly confirm="Bring back" run={() => undo(entry)}>
      <p>
        It was deleted <Time at={entry.DeleteTime} />, and comes back with {{
          volume: 'its data',
          app: 'its settings, releases and data',
        }[entry.Kind] ?? count(entry.Versions, 'version')}.
        {#if entry.Kind === 'job'}If it was running, it starts again. If you have deleted its volumes, bring those back first.{/if}
      </p>
    </Action>
  {/if}
  {#if may(entry, 'destroy', 'purge-job', 'host-volume-delete')}
    <Action label="Erase {entry.Name}" icon={Trash2} kind="danger" small iconOnly confirm="Erase" run={() => erase(entry)}>
      <p>
        It was deleted <Time at={entry.DeleteTime} />.
        {#if entry.Kind === 'namespace'}Everything that was deleted in it is erased too.{/if}
        {#if ['volume', 'app'].includes(entry.Kind)}All its data is destroyed.{/if}
        This cannot be undone.
      </p>
    </Action>
  {/if}
{/snippet}

<Page title="Trash" lead="Deleted apps, variables, volumes, namespaces and Kubernetes objects, which you can still bring back.">
  {#each notes as note, i (i)}<Notice tone="warn">{note}</Notice>{/each}
  <FilterBar search="Search by name" {all} {filters} summary={count(rows.length, 'item')}>
    {#if listed.some(isPart)}<Switch param="parts" label="Include the parts of apps" />{/if}
    {#if listed.some(isOwn)}<Switch param="own" label="Include Steppe’s own" />{/if}
  </FilterBar>
  <Card flush>
    <Loaded query={entries} what="the trash">
      <Table
        label="Trash"
        {rows}
        key={trashURL}
        columns={[
          { title: 'Name', value: (entry) => entry.Name, cell: name },
          { title: 'Kind', value: kindOf, muted: true },
          { title: 'Namespace', value: (entry) => entry.Namespace, muted: true, wide: true },
          { title: 'Deleted', value: (entry) => entry.DeleteTime, cell: deleted, width: 120, right: true, wide: true },
          { title: 'Erased', value: (entry) => entry.ExpireTime, cell: expires, width: 120, right: true, wide: true },
          { title: 'Actions', cell: buttons, width: 100, right: true, untitled: true },
        ]}
      >
        {#snippet empty()}
          {#if all.length > 0}<NoMatch noun="item" />{:else}<Empty icon={Trash2} title="The trash is empty" />{/if}
        {/snippet}
      </Table>
    </Loaded>
  </Card>
</Page>
