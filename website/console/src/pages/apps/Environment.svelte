<!-- @component The variables and secrets that an application's services get. -->
<script lang="ts">
  import { LockKeyhole, Trash2 } from 'lucide';
  import type { EnvVariable, Service } from '../../api/apps';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import SetVariable from './SetVariable.svelte';
  import { change, choicesOf, mayChange, sources, type Shown } from './app';

  type Row = EnvVariable & { service: Service };

  let { app, services }: Shown = $props();
  const rows = $derived(services.flatMap((service) => (service.Variables ?? []).map((variable) => ({ ...variable, service }))));
</script>

{#snippet name(row: Row)}
  {#if services.length > 1}<span class="muted">{row.service.Name}</span>{/if}
  <span class="mono" title={row.Name}>{row.Name}</span>
{/snippet}
{#snippet value(row: Row)}
  {#if row.Secret}<Status word="secret" plain />{:else}<span class="mono" title={row.Value}>{row.Value}</span>{/if}
{/snippet}
{#snippet buttons(row: Row)}
  {#if row.Source === 'setting'}
    <Action
      label="Unset {row.Name}"
      icon={Trash2}
      kind="danger"
      small
      iconOnly
      confirm="Unset"
      run={() => change(app, { Service: row.service.Name, UnsetEnv: [row.Name] })}
    >
      <p>
        {row.service.Name} gets a new release without this setting. If it was deployed with a value for {row.Name}, that applies
        again.
      </p>
    </Action>
  {/if}
  {#if row.Source !== 'database'}<SetVariable {app} services={[row.service]} secret={row.Secret} existing={row} />{/if}
{/snippet}

<Card title="Variables" flush>
  {#snippet actions()}
    {#if mayChange(app)}
      <SetVariable {app} services={choicesOf({ app, services })} secret />
      <SetVariable {app} services={choicesOf({ app, services })} secret={false} />
    {/if}
  {/snippet}
  <Table
    label="Variables"
    {rows}
    key={(row) => `${row.service.Job} ${row.service.Name} ${row.Name}`}
    columns={[
      { title: 'Name', value: (row) => row.Name, cell: name },
      { title: 'Value', cell: value },
      { title: 'From', value: (row) => sources[row.Source], width: 150, muted: true, wide: true },
      { title: 'Actions', cell: buttons, width: 92, right: true, untitled: true, hidden: !mayChange(app) },
    ]}
  >
    {#snippet empty()}
      <Empty icon={LockKeyhole} title="It has no variables">What you set here stays through later deployments.</Empty>
    {/snippet}
  </Table>
</Card>
