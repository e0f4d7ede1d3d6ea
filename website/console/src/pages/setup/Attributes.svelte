<!-- @component The fields of a block, as the table of kinds describes them. -->
<script lang="ts">
  import { Plus, X } from 'lucide';
  import { nounOf, type Attribute, type Spec } from '../../api/declared';
  import { sentence } from '../../lib/format';
  import Button from '../../ui/Button.svelte';
  import Field from '../../ui/Field.svelte';
  import Attributes from './Attributes.svelte';
  import Entries from './Entries.svelte';
  import TextValue from './TextValue.svelte';

  let { attributes, spec = $bindable() }: { attributes: Attribute[]; spec: Spec } = $props();

  /** blank has the blocks that a block requires. */
  function blank({ Block }: Attribute): Spec {
    const required = (Block?.Attributes ?? []).filter(({ Type, Required }) => Type === 'block' && Required);
    return Object.fromEntries(required.map((inner) => [inner.Name, blank(inner)]));
  }
</script>

{#each attributes as attribute (attribute.Name)}
  {const { Name, Type, Optional, Required, Doc: hint } = $derived(attribute)}
  {const label = $derived(sentence(nounOf(Name)))}
  {const inner = $derived(attribute.Block?.Attributes ?? [])}
  {#if Type === 'string' || Type === 'duration'}
    <Field {label} {hint}>
      <TextValue
        secret={attribute.Secret}
        lines={attribute.Lines}
        required={Required}
        bind:value={() => spec[Name] as string | undefined, (text) => (spec[Name] = text)}
      />
    </Field>
  {:else if Type === 'integer' || Type === 'number'}
    <Field {label} {hint}>
      <input
        type="number"
        step={Type === 'integer' ? 1 : 'any'}
        bind:value={() => spec[Name], (number) => (spec[Name] = number ?? undefined)}
      />
    </Field>
  {:else if Type === 'bool' && Optional}
    <Field {label} {hint}>
      <select bind:value={() => spec[Name] ?? '', (choice) => (spec[Name] = choice === '' ? undefined : choice)}>
        <option value="">Not set</option>
        <option value={true}>true</option>
        <option value={false}>false</option>
      </select>
    </Field>
  {:else if Type === 'bool'}
    <Field {label} {hint} inline>
      <input type="checkbox" bind:checked={() => spec[Name] === true, (on) => (spec[Name] = on)} />
    </Field>
  {:else}
    <fieldset class="stack tight">
      <legend>{label}</legend>
      <p class="small muted">{hint}</p>
      {#if Type === 'blocks'}
        {const blocks = $derived((spec[Name] ?? []) as Spec[])}
        {#each blocks as block, i (block)}
          <Attributes attributes={inner} bind:spec={() => block, () => {}} />
          <div><Button label="Remove {nounOf(Name)} {i + 1}" icon={X} small onclick={() => blocks.splice(i, 1)} /></div>
        {/each}
        <div>
          <Button label="Add {nounOf(Name)}" icon={Plus} small onclick={() => (spec[Name] = [...blocks, blank(attribute)])} />
        </div>
      {:else}
        {const isSet = $derived(spec[Name] !== undefined)}
        {#if Optional && !(Required && isSet)}
          <Field label="Set {nounOf(Name)}" inline>
            <input
              type="checkbox"
              bind:checked={() => isSet, (on) => (spec[Name] = on ? (Type === 'block' ? blank(attribute) : []) : undefined)}
            />
          </Field>
        {/if}
        {#if Type === 'block' && isSet}
          <Attributes attributes={inner} bind:spec={() => spec[Name] as Spec, () => {}} />
        {:else if isSet || !Optional}
          <Entries {attribute} bind:value={spec[Name]} />
        {/if}
      {/if}
    </fieldset>
  {/if}
{/each}

<style>
  fieldset {
    min-width: 0;
    margin: 0;
    padding: 0 0 0 12px;
    border: 0;
    border-left: 2px solid var(--line);
  }

  legend {
    padding: 0;
    font-weight: 600;
  }
</style>
