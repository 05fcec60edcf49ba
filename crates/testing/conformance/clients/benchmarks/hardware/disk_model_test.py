"""Checks the model of a spindle against costs that are calculated by hand."""

import unittest

from benchmarks.hardware.disk_model import DiskCounts, DiskModel, DiskPacer

MB = 10**6
FAR = 10**9


class Model(unittest.TestCase):
    def test_a_sequential_read_seeks_once(self) -> None:
        disk = DiskModel()
        seconds = sum(disk.read(FAR + number * MB, MB) for number in range(200))
        self.assertAlmostEqual(seconds, 1.008)
        self.assertEqual(disk.counts, DiskCounts(read_seeks=1, read_bytes=200 * MB))

    def test_two_interleaved_streams_seek_at_each_read(self) -> None:
        disk = DiskModel()
        seconds = sum(disk.read(start + number * MB, MB) for number in range(10) for start in (FAR, 2 * FAR))
        self.assertAlmostEqual(seconds, 20 * 0.013)
        self.assertEqual(disk.counts.read_seeks, 20)

    def test_near_reads_need_no_seek(self) -> None:
        disk = DiskModel()
        self.assertAlmostEqual(disk.read(MB, MB), 0.010)
        self.assertAlmostEqual(disk.read(2 * MB - 200_000, 200_000), 0.001)
        self.assertEqual(disk.counts.read_seeks, 0)
        disk.read(MB, MB)
        self.assertEqual(disk.counts.read_seeks, 1)

    def test_a_flush_pays_for_the_sorted_extents(self) -> None:
        disk = DiskModel()
        for offset in (FAR + MB, 2 * FAR, FAR):
            self.assertEqual(disk.write(offset, MB), 0)
        self.assertAlmostEqual(disk.flush(), 0.015 + 2 * 0.004 + 0.004)
        self.assertEqual(disk.flush(), 0)
        self.assertEqual(disk.counts, DiskCounts(write_seeks=2, flushes=1))

    def test_a_full_cache_holds_writes_to_the_rate_of_the_disk(self) -> None:
        disk = DiskModel()
        self.assertAlmostEqual(sum(disk.write(number * MB, MB) for number in range(340)), 1.7)
        self.assertEqual(disk.counts, DiskCounts())


class Pacer(unittest.TestCase):
    def test_copying_and_late_wake_ups_are_part_of_the_cost(self) -> None:
        pacer = DiskPacer()
        clock_s = 0.0
        for _ in range(1000):
            slept_s = pacer.pause_after(0.005, spent_s=0.001) + 0.0005
            pacer.credit(slept_s)
            clock_s += 0.001 + slept_s
        self.assertAlmostEqual(clock_s, 5, places=2)

    def test_a_stall_buys_no_burst(self) -> None:
        pacer = DiskPacer()
        pacer.credit(10)
        self.assertAlmostEqual(pacer.pause_after(0.008, spent_s=0), 0.006)
