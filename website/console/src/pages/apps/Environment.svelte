<!-- @component The variables and secrets of an app, or those of its previews. -->
<script lang="ts">
  import { LockKeyhole, LockKeyholeOpen, Trash2 } from 'lucide';
  import type { App, EnvVariable } from '../../api/apps';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import SetVariable from './SetVariable.svelte';
  import { change, gather, mayChange, saveLabel, sources, type Owned } from './app';

  type Row = Owned<EnvVariable>;

  let { app, previews }: { app: App; previews?: boolean } = $props();
  const title = $derived(previews ? 'Variables of previews' : 'Variables');
  const rows: Row[] = $derived(
    previews
      ? (app.PreviewVariables ?? []).map((variable) => ({ ...variable, service: '', users: [] }))
      : gather(app, (service) => service.Variables),
  );
</script>

{#snippet name(row: Row)}
  <span class="mono" title={row.Name}>{row.Name}</span>
  {#if !previews && row.users.length !== app.Services?.length}<span class="muted">in {row.users.join(', ')}</span>{/if}
  {#if row.Build}<Status word="build" plain />{/if}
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
      run={() => change(app, { Service: row.service, UnsetEnv: [row.Name], Previews: previews })}
    >
      <p>This setting ends. If the app's source has a value for {row.Name}, that applies again.</p>
    </Action>
  {/if}
  {#if row.Source !== 'database' && row.Source !== 'source'}
    <Action
      label={row.Secret ? `Make ${row.Name} plain` : `Make ${row.Name} a secret`}
      icon={row.Secret ? LockKeyholeOpen : LockKeyhole}
      small
      iconOnly
      confirm={previews ? 'Save' : saveLabel(app)}
      run={() => change(app, { Service: row.service, [row.Secret ? 'MarkPlain' : 'MarkSecret']: [row.Name], Previews: previews })}
    >
      {#if row.Secret}
        <p>Whoever may see the app can then read the value, and forks get it. You need the right to read this secret.</p>
      {:else}
        <p>The value is then stored encrypted, and forks get a random one. If others have seen it, change it too.</p>
      {/if}
    </Action>
    <SetVariable {app} {previews} kind={row.Secret ? 'secret' : 'variable'} existing={row} />
  {/if}
{/snippet}

<Card {title} flush>
  {#snippet actions()}
    {#if mayChange(app)}
      {#each ['file', 'secret', 'variable'] as const as kind (kind)}<SetVariable {app} {previews} {kind} />{/each}
    {/if}
  {/snippet}
  <Table
    label={title}
    {rows}
    key={(row) => `${row.service} ${row.Name}`}
    sortBy="Name"
    columns={[
      { title: 'Name', value: (row) => row.Name, cell: name },
      { title: 'Value', cell: value },
      {
        title: 'From',
        value: (row) => row.Database ?? sources[row.Source],
        width: 150,
        muted: true,
        wide: true,
        hidden: previews,
      },
      { title: 'Actions', cell: buttons, width: 128, right: true, untitled: true, hidden: !mayChange(app) },
    ]}
  >
    {#snippet empty()}
      <Empty icon={LockKeyhole} title={previews ? 'Previews have no variables' : 'It has no variables'}>
        {previews ? 'Each preview gets these, and none of the app’s own.' : 'What you set here stays through later deploys.'}
      </Empty>
    {/snippet}
  </Table>
</Card>
