<!-- @component Edits the keys and values of a variable. -->
<script lang="ts" module>
  export interface Item {
    key: string;
    value: string;
  }

  export function itemsOf(items: Item[]): Record<string, string> {
    const repeated = items.find((item, i) => items.findIndex((other) => other.key.trim() === item.key.trim()) < i);
    if (repeated) {
      throw new Error(`The key ${repeated.key} is there twice. Rename or remove one.`);
    }
    return Object.fromEntries(items.map(({ key, value }) => [key, value]));
  }
</script>

<script lang="ts">
  import { Plus, X } from 'lucide';
  import Button from '../../ui/Button.svelte';

  let { items = $bindable() }: { items: Item[] } = $props();

  // A text area gives all line ends as LF.
  function write(item: Item, text: string): void {
    item.value = item.value.includes('\r\n') ? text.replaceAll('\n', '\r\n') : text;
  }
</script>

<div class="stack tight">
  {#each items as item, i (item)}
    <div class="row item">
      <input
        class="mono"
        aria-label="Key {i + 1}"
        placeholder="Key"
        required
        autocomplete="off"
        spellcheck="false"
        bind:value={item.key}
      />
      <textarea
        aria-label="Value {i + 1}"
        placeholder="Value"
        rows={Math.min(8, item.value.split('\n').length)}
        autocomplete="off"
        spellcheck="false"
        bind:value={() => item.value.replaceAll('\r\n', '\n'), (text) => write(item, text)}></textarea>
      <Button
        label="Remove item {i + 1}"
        icon={X}
        kind="quiet"
        iconOnly
        disabled={items.length === 1}
        onclick={() => items.splice(i, 1)}
      />
    </div>
  {/each}
  <div><Button label="Add an item" icon={Plus} small onclick={() => items.push({ key: '', value: '' })} /></div>
</div>

<style>
  .item {
    align-items: start;
  }

  input {
    flex: 1 1 160px;
  }

  textarea {
    flex: 3 1 200px;
    padding-block: 6px;
  }
</style>
