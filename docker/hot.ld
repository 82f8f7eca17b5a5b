/* Keeps the functions that the profile marks as hot in a section of their own, where `compile` looks for them. */
SECTIONS {
    .text.hot : { *(.text.hot .text.hot.*) }
} INSERT BEFORE .text;
