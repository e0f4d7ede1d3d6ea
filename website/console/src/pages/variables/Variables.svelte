<script lang="ts">
  import { LockKeyhole } from 'lucide';
  import { url } from '../../api/client';
  import type { Variable } from '../../api/variables';
  import { byNamespace, narrowed } from '../../lib/filters';
  import { count } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Switch from '../../ui/Switch.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import NewVariable from './NewVariable.svelte';
  import { namespacesFor } from './access';

  let { prefix }: { prefix: string } = $props();
  const allowed = $derived(namespacesFor('list').length > 0);
  const variables = query<Variable[]>(() => allowed && url('/v1/vars', { namespace: '*', prefix }), { topics: ['Variable'] });
  const withOwn = $derived(prefix !== '' || router.param('own') !== '');
  const all = $derived((variables.data ?? []).filter((variable) => withOwn || !variable.Path.startsWith('steppe/')));
  const rows = $derived(narrowed(all, [byNamespace], (variable) => [variable.Path]));
</script>

{#snippet name(variable: Variable)}
  <a href={links.variable(variable.Namespace, variable.Path)} title={variable.Path}>{variable.Path}</a>
  <InNamespace namespace={variable.Namespace} />
  {#if variable.Lock}<Status word="locked" plain />{/if}
{/snippet}
{#snippet changed(variable: Variable)}<Time at={variable.ModifyTime} />{/snippet}

<Page
  title={prefix ? `Variables below ${prefix}` : 'Variables'}
  lead="The encrypted store that templates read. To give an app a variable or a secret, use its own tab Variables."
  trail={prefix ? [{ label: 'Variables', href: '/ui/variables' }] : []}
>
  {#snippet actions()}
    {#if namespacesFor('write').length > 0}<NewVariable />{/if}
  {/snippet}

  {#if allowed}
    <FilterBar search="Search by path" {all} filters={[byNamespace]} summary={count(rows.length, 'variable')}>
      {#if !prefix}<Switch param="own" label="Include Steppe’s own" />{/if}
    </FilterBar>
    <Card flush>
      <Loaded query={variables} what="the variables">
        <Table
          label="Variables"
          {rows}
          key={(variable) => `${variable.Namespace} ${variable.Path}`}
          sortBy="Path"
          columns={[
            { title: 'Path', value: (variable) => variable.Path, cell: name },
            { title: 'Changed', value: (variable) => variable.ModifyTime, cell: changed, width: 120, right: true, muted: true },
          ]}
        >
          {#snippet empty()}
            {#if all.length > 0}
              <NoMatch noun="variable" />
            {:else}
              <Empty icon={LockKeyhole} title="There are no variables">
                <p>A <a href={links.manual('variables')}>variable</a> keeps a password out of a job file.</p>
                <Code text="steppe var put nomad/jobs/web password=secret" />
              </Empty>
            {/if}
          {/snippet}
        </Table>
      </Loaded>
    </Card>
  {:else}
    <Forbidden what="the variables" />
  {/if}
</Page>
