<!-- @component The items of a list, or the names and values of a map. -->
<script lang="ts">
  import { Plus, X } from 'lucide';
  import { untrack } from 'svelte';
  import { nounOf, type Attribute, type Value } from '../../api/declared';
  import Button from '../../ui/Button.svelte';
  import TextValue from './TextValue.svelte';

  let { attribute, value = $bindable() }: { attribute: Attribute; value: Value | undefined } = $props();
  const isMap = $derived(attribute.Type === 'map');
  const noun = $derived(nounOf(attribute.Name));
  const entries = $state(
    untrack(() => Object.entries(value ?? {}).map(([name, text]) => ({ name, text: text as string | undefined }))),
  );

  function write(): void {
    value = isMap
      ? Object.fromEntries(entries.filter(({ name }) => name.trim()).map(({ name, text }) => [name.trim(), text ?? '']))
      : entries.flatMap(({ text }) => text ?? []);
  }

  function drop(position: number): void {
    entries.splice(position, 1);
    write();
  }
</script>

{#each entries as entry, i (entry)}
  <div class="row entry">
    {#if isMap}
      <input
        aria-label="Name {i + 1} of {noun}"
        placeholder="Name"
        required
        spellcheck="false"
        bind:value={() => entry.name, (name) => ((entry.name = name), write())}
      />
    {/if}
    <TextValue
      label="Value {i + 1} of {noun}"
      secret={attribute.Secret}
      lines={attribute.Lines}
      bind:value={() => entry.text, (text) => ((entry.text = text), write())}
    />
    <Button label="Remove value {i + 1} of {noun}" icon={X} kind="quiet" iconOnly onclick={() => drop(i)} />
  </div>
{/each}
<div><Button label="Add to {noun}" icon={Plus} small onclick={() => entries.push({ name: '', text: undefined })} /></div>

<style>
  .entry {
    flex-wrap: nowrap;
  }

  .entry > :global(:is(input, textarea)) {
    flex: 1;
    min-width: 0;
  }
</style>
