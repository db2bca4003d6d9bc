/* Optional instructions of the CPU. */
#ifndef SYNOD_WORLD_CPU_H
#define SYNOD_WORLD_CPU_H

/* Enables those that the kernel reports. Call it first in main(). */
void cpu_detect(void);

#endif
